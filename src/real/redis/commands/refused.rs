//! The Redis commands that are refused, each with a reason and a suggested alternative.

use crate::real::redis::word::is;

/// A group of commands that are refused for the same reason.
#[derive(Clone, Copy, Debug)]
pub struct Refusal {
    pub names: &'static [&'static str],
    /// The reason, as a phrase that follows the command name.
    pub why: &'static str,
    pub instead: &'static str,
}

const ONE_TRUTH: &str = "needs a single node to check its condition, but every node accepts writes, so two \
                         clients could both succeed";

pub const TABLE: &[Refusal] = &[
    Refusal {
        names: &["MSETNX", "HSETNX", "RENAMENX"],
        why: ONE_TRUTH,
        instead: "write without the condition, or use SET with NX on a key that begins with strong:",
    },
    Refusal {
        names: &["DIGEST"],
        why: "belongs to the comparisons by digest in Redis 8",
        instead: "use IFEQ or KV.CAS with a key that begins with strong:",
    },
    Refusal {
        names: &["MSETEX", "HGETDEL"],
        why: "promises to combine several commands atomically",
        instead: "pipeline SET with EX, or HMGET and HDEL",
    },
    Refusal {
        names: &["EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO", "FUNCTION"],
        why: "involves Redis functions or read-only scripts",
        instead: "use EVAL with a key that begins with strong:",
    },
    Refusal {
        names: &[
            "LPUSH",
            "RPUSH",
            "LPUSHX",
            "RPUSHX",
            "LPOP",
            "RPOP",
            "LLEN",
            "LRANGE",
            "LINDEX",
            "LSET",
            "LREM",
            "LTRIM",
            "LINSERT",
            "LPOS",
            "LMOVE",
            "LMPOP",
            "RPOPLPUSH",
            "BLPOP",
            "BRPOP",
            "BLMOVE",
            "BLMPOP",
            "BRPOPLPUSH",
        ],
        why: "works on a list, whose order cannot be merged, so two clients could take the same element",
        instead: "use a set, or a hash with timestamps as fields; keep queues elsewhere",
    },
    Refusal {
        names: &[
            "ZADD",
            "ZREM",
            "ZCARD",
            "ZCOUNT",
            "ZSCORE",
            "ZMSCORE",
            "ZINCRBY",
            "ZRANGE",
            "ZRANGEBYSCORE",
            "ZRANGEBYLEX",
            "ZREVRANGE",
            "ZREVRANGEBYSCORE",
            "ZREVRANGEBYLEX",
            "ZRANGESTORE",
            "ZRANK",
            "ZREVRANK",
            "ZLEXCOUNT",
            "ZPOPMIN",
            "ZPOPMAX",
            "ZMPOP",
            "BZPOPMIN",
            "BZPOPMAX",
            "BZMPOP",
            "ZRANDMEMBER",
            "ZREMRANGEBYRANK",
            "ZREMRANGEBYSCORE",
            "ZREMRANGEBYLEX",
            "ZUNION",
            "ZINTER",
            "ZDIFF",
            "ZINTERCARD",
            "ZUNIONSTORE",
            "ZINTERSTORE",
            "ZDIFFSTORE",
            "ZSCAN",
            "GEOADD",
            "GEODIST",
            "GEOHASH",
            "GEOPOS",
            "GEOSEARCH",
            "GEOSEARCHSTORE",
            "GEORADIUS",
            "GEORADIUSBYMEMBER",
            "GEORADIUS_RO",
            "GEORADIUSBYMEMBER_RO",
        ],
        why: "works on sorted sets, which are not supported",
        instead: "use a hash with the scores as values, and sort in the client",
    },
    Refusal {
        names: &[
            "XADD",
            "XLEN",
            "XRANGE",
            "XREVRANGE",
            "XREAD",
            "XREADGROUP",
            "XGROUP",
            "XACK",
            "XCLAIM",
            "XAUTOCLAIM",
            "XPENDING",
            "XDEL",
            "XTRIM",
            "XINFO",
            "XSETID",
        ],
        why: "works on a stream, which needs a single node to order its entries",
        instead: "keep streams elsewhere",
    },
    Refusal {
        names: &[
            "SUBSCRIBE",
            "UNSUBSCRIBE",
            "PSUBSCRIBE",
            "PUNSUBSCRIBE",
            "SSUBSCRIBE",
            "SUNSUBSCRIBE",
            "PUBLISH",
            "SPUBLISH",
            "PUBSUB",
            "MONITOR",
        ],
        why: "relies on client-to-client messages, which nodes do not forward",
        instead: "poll the keys, or use a separate messaging system",
    },
    Refusal {
        names: &[
            "SETBIT",
            "GETBIT",
            "BITCOUNT",
            "BITOP",
            "BITPOS",
            "BITFIELD",
            "BITFIELD_RO",
            "PFADD",
            "PFCOUNT",
            "PFMERGE",
            "PFDEBUG",
            "PFSELFTEST",
        ],
        why: "works on parts of a string, which cannot be merged",
        instead: "use a set and count its members with SCARD",
    },
    Refusal {
        names: &["HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT", "HGETEX", "HSETEX"],
        why: "involves per-field expiry, but only whole keys can expire",
        instead: "use one key per field, or EXPIRE the whole hash",
    },
    Refusal {
        names: &["SORT", "SORT_RO", "LCS"],
        why: "requires server-side processing of many values",
        instead: "read the values and process them in the client",
    },
    Refusal {
        names: &["MOVE", "SWAPDB"],
        why: "needs several databases, but only database 0 exists",
        instead: "add a prefix to the keys",
    },
    Refusal {
        names: &["MIGRATE"],
        why: "would make a node connect to another server",
        instead: "read each key with DUMP and PTTL, and write it with RESTORE",
    },
    Refusal {
        names: &["WAIT", "WAITAOF"],
        why: "waits for replicas after a write",
        instead: "make the write itself wait: KV.WITH W all DO SET key value",
    },
    Refusal {
        names: &["SAVE", "BGSAVE", "BGREWRITEAOF", "LASTSAVE"],
        why: "saves a snapshot, but the log already contains every write",
        instead: "omit the command; for a backup, run `kvnode backup`",
    },
    Refusal {
        names: &["LATENCY", "LOLWUT"],
        why: "describes a Redis server",
        instead: "use INFO, whose `Durations` section shows request latencies",
    },
    Refusal {
        names: &[
            "REPLICAOF",
            "SLAVEOF",
            "SYNC",
            "PSYNC",
            "REPLCONF",
            "FAILOVER",
            "SHUTDOWN",
            "DEBUG",
            "MODULE",
        ],
        why: "manages a Redis server",
        instead: "use `kvnode cluster` or `kvnode backup`; to stop a node, send it a signal",
    },
];

/// Returns the refusal entry for the command `name`, or `None` if the command is not refused.
pub fn find(name: &str) -> Option<&'static Refusal> {
    TABLE.iter().find(|refusal| refusal.names.contains(&name))
}

/// The commands that have subcommands. Each row contains the command name, its Redis-only subcommands, and the
/// suggested alternative.
const SUBCOMMANDS: &[(&str, &[&str], &str)] = &[
    (
        "ACL",
        &["CAT", "DELUSER", "DRYRUN", "GENPASS", "GETUSER", "LOAD", "LOG", "SAVE", "SETUSER"],
        "users are defined in node.toml",
    ),
    (
        "CLIENT",
        &["CACHING", "GETREDIR", "KILL", "PAUSE", "TRACKINGINFO", "UNBLOCK", "UNPAUSE"],
        "omit the command",
    ),
    (
        "CLUSTER",
        &[
            "ADDSLOTS",
            "ADDSLOTSRANGE",
            "BUMPEPOCH",
            "COUNT-FAILURE-REPORTS",
            "DELSLOTS",
            "DELSLOTSRANGE",
            "FAILOVER",
            "FLUSHSLOTS",
            "FORGET",
            "LINKS",
            "MEET",
            "MYSHARDID",
            "REPLICAS",
            "REPLICATE",
            "RESET",
            "SAVECONFIG",
            "SET-CONFIG-EPOCH",
            "SETSLOT",
            "SLAVES",
        ],
        "use KV.CLUSTER to view and change membership",
    ),
    ("COMMAND", &["GETKEYSANDFLAGS"], "use COMMAND GETKEYS"),
    ("CONFIG", &["REWRITE"], "edit node.toml"),
    ("MEMORY", &["DOCTOR", "MALLOC-STATS", "PURGE", "STATS"], "INFO shows how much memory the node uses"),
    ("OBJECT", &[], ""),
    ("SCRIPT", &["DEBUG"], "run the script in Redis"),
    ("SLOWLOG", &[], ""),
];

/// Returns whether the command has subcommands (which always include `HELP`).
pub fn has_subcommands(name: &[u8]) -> bool {
    SUBCOMMANDS.iter().any(|row| is(name, row.0))
}

/// Returns the suggested alternative to a Redis-only subcommand, or `None` for any other subcommand.
pub fn instead_of(name: &str, verb: &str) -> Option<&'static str> {
    let (_, verbs, instead) = SUBCOMMANDS.iter().find(|row| row.0 == name)?;
    verbs.contains(&verb).then_some(instead)
}
