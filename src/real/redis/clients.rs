//! [`Roll`]: a node's client connections, as shown by `CLIENT LIST`.

use std::borrow::ToOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::format;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::string::{String, ToString};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::real::host::socket::Stream;
use crate::real::redis::resp::{Dialect, Value};
use crate::real::redis::users::{DEFAULT, User};
use crate::real::redis::word::{SYNTAX, integer, is, quoted, upper};

/// A request to set a connection's metadata or to query the node's connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    Id,
    Info,
    /// Lists the connections with the given IDs. `None` lists all connections.
    List(Option<Vec<i64>>),
    Name,
    SetName(Bytes),
    SetLibrary(Bytes),
    SetVersion(Bytes),
}

/// The maximum length of a client-chosen name, in bytes.
const NAME_MAX: usize = 1024;

/// The addresses of both ends of a connection, and its file descriptor.
#[derive(Clone, Debug, Default)]
pub struct Ends {
    pub client: String,
    pub node: String,
    pub file: i32,
}

impl Ends {
    pub fn of(stream: &Stream) -> Ends {
        let text = |address: io::Result<SocketAddr>| {
            address.map_or_else(|_| String::from("?"), |address| address.to_string())
        };
        Ends { client: text(stream.peer_addr()), node: text(stream.local_addr()), file: stream.as_raw_fd() }
    }
}

#[derive(Debug)]
struct Known {
    ends: Ends,
    since: Instant,
    /// The time at which the last command was received.
    active: Instant,
    /// The name of the last command.
    command: Vec<u8>,
    user: Option<Arc<User>>,
    dialect: Dialect,
    name: Bytes,
    library: Bytes,
    version: Bytes,
}

/// The open connections, keyed by ID.
#[derive(Debug, Default)]
struct Open {
    last: u64,
    connections: BTreeMap<u64, Known>,
}

/// A node's open connections.
#[derive(Debug, Default)]
pub struct Roll(Mutex<Open>);

impl Roll {
    /// Adds a connection and returns its ID. IDs start at 1 and are never reused.
    pub fn enter(&self, ends: Ends) -> u64 {
        let mut open = self.lock();
        open.last += 1;
        let number = open.last;
        let none = Bytes::default();
        let now = Instant::now();
        let known = Known {
            ends,
            since: now,
            active: now,
            command: Vec::new(),
            user: None,
            dialect: Dialect::default(),
            name: none.clone(),
            library: none.clone(),
            version: none,
        };
        open.connections.insert(number, known);
        number
    }

    pub fn leave(&self, number: u64) {
        self.lock().connections.remove(&number);
    }

    /// Records a connection's latest command and the resulting state.
    pub fn note(&self, number: u64, command: &[u8], user: &Arc<User>, dialect: Dialect) {
        if let Some(known) = self.lock().connections.get_mut(&number) {
            known.active = Instant::now();
            known.command.clear();
            known.command.extend_from_slice(command);
            known.dialect = dialect;
            if known.user.as_ref().is_none_or(|known| !Arc::ptr_eq(known, user)) {
                known.user = Some(user.clone());
            }
        }
    }

    /// Returns the number of connections opened since the node started.
    pub fn total(&self) -> u64 {
        self.lock().last
    }

    /// Returns the number of open connections.
    pub fn count(&self) -> usize {
        self.lock().connections.len()
    }

    /// Processes the request `about` from connection `number` and returns the reply.
    pub fn answer(&self, number: u64, about: About) -> Value {
        let mut open = self.lock();
        let shown = |open: &Open, number: &u64| open.connections.get(number).map(|known| known.line(*number));
        match about {
            About::Id => return Value::Integer(number as i64),
            About::Info => return Value::bulk(&shown(&open, &number).unwrap_or_default()),
            About::List(numbers) => {
                let all = || open.connections.keys().copied().collect();
                let chosen = |numbers: Vec<i64>| numbers.into_iter().map(i64::cast_unsigned).collect();
                let numbers: Vec<u64> = numbers.map_or_else(all, chosen);
                let mut seen = BTreeSet::new();
                let numbers = numbers.iter().filter(|number| seen.insert(**number));
                let lines: Vec<String> = numbers.filter_map(|number| shown(&open, number)).collect();
                return Value::bulk(&lines.concat());
            }
            _ => {}
        }
        let Some(known) = open.connections.get_mut(&number) else { return Value::Null };
        let (slot, text) = match about {
            About::SetName(text) => (&mut known.name, text),
            About::SetLibrary(text) => (&mut known.library, text),
            About::SetVersion(text) => (&mut known.version, text),
            _ if known.name.is_empty() => return Value::Null,
            _ => return Value::Bulk(known.name.clone()),
        };
        // `CLIENT LIST` separates fields with spaces and entries with newlines, so a name cannot contain either.
        if text.len() > NAME_MAX {
            return Value::Error(format!("ERR Client names can be at most {NAME_MAX} bytes long"));
        }
        if text.iter().any(|byte| !(b'!'..=b'~').contains(byte)) {
            return Value::Error(
                "ERR Client names cannot contain spaces, newlines or special characters.".to_owned(),
            );
        }
        *slot = text;
        Value::Simple("OK")
    }

    /// Locks the list, even if another thread panicked while holding the lock. The list remains valid, because a panic
    /// cannot leave it half-updated.
    fn lock(&self) -> MutexGuard<'_, Open> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The fields of `CLIENT INFO` that the node does not track. Some libraries cannot parse a reply without them.
const UNTRACKED: &str = "sub=0 psub=0 multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem=0";

impl Known {
    fn line(&self, number: u64) -> String {
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        // An invalid command name may contain spaces or newlines.
        let is_plain = !self.command.is_empty() && self.command.iter().all(u8::is_ascii_graphic);
        let command = if is_plain { self.command.to_ascii_lowercase() } else { b"NULL".to_vec() };
        format!(
            "id={number} addr={} laddr={} fd={} name={} age={} idle={} flags=N db=0 cmd={} user={} resp={} \
             lib-name={} lib-ver={} {UNTRACKED}\n",
            self.ends.client,
            self.ends.node,
            self.ends.file,
            text(&self.name),
            self.since.elapsed().as_secs(),
            self.active.elapsed().as_secs(),
            String::from_utf8_lossy(&command),
            self.user.as_ref().map_or(DEFAULT, |user| &user.name),
            if self.dialect == Dialect::Resp2 { 2 } else { 3 },
            text(&self.library),
            text(&self.version),
        )
    }
}

/// Parses the `CLIENT LIST` filter: `TYPE type` or `ID number...`.
pub fn filter(words: &[&[u8]]) -> Result<Option<Vec<i64>>, String> {
    match words {
        [] => Ok(None),
        [word, kind] if is(word, "TYPE") => match upper(kind).as_str() {
            "NORMAL" => Ok(None),
            // This server never has connections of these types.
            "MASTER" | "REPLICA" | "SLAVE" | "PUBSUB" => Ok(Some(Vec::new())),
            _ => Err(format!("ERR Unknown client type '{}'", quoted(kind))),
        },
        [word, numbers @ ..] if is(word, "ID") && !numbers.is_empty() => {
            let numbers = numbers.iter().map(|number| integer(number)).collect::<Result<_, _>>();
            numbers.map(Some).map_err(|_| "ERR Invalid client ID".to_owned())
        }
        _ => Err(SYNTAX.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::redis::users::Users;
    use std::assert_matches;

    #[test]
    fn a_connection_is_listed_with_its_name_until_it_closes() {
        let roll = Roll::default();
        let ends = |client: &str| Ends { client: client.into(), node: "n:6379".into(), file: 9 };
        let (one, two) = (roll.enter(ends("a:1")), roll.enter(ends("b:2")));
        assert_eq!(roll.answer(one, About::Name), Value::Null);
        assert_eq!(roll.answer(one, About::SetName("shop".into())), Value::Simple("OK"));
        assert_matches!(roll.answer(one, About::SetName("a b".into())), Value::Error(_));
        assert_eq!(roll.answer(one, About::Name), Value::bulk("shop"));
        let user = Users::default().newcomer();
        roll.note(one, b"CLIENT|List", &user, Dialect::Resp3);
        roll.note(two, b"x\nid=3", &user, Dialect::Resp2);
        let list = |filter: &str| {
            let words: Vec<&[u8]> = filter.split_whitespace().map(str::as_bytes).collect();
            match roll.answer(two, About::List(super::filter(&words)?)) {
                Value::Bulk(list) => Ok(String::from_utf8_lossy(&list).into_owned()),
                other => panic!("{other:?}"),
            }
        };
        let first = "id=1 addr=a:1 laddr=n:6379 fd=9 name=shop age=0 idle=0 flags=N db=0 cmd=client|list \
                     user=default resp=3 lib-name= lib-ver=\n";
        let second = "id=2 addr=b:2 laddr=n:6379 fd=9 name= age=0 idle=0 flags=N db=0 cmd=NULL user=default resp=2 \
                      lib-name= lib-ver=\n";
        for (filter, expected) in [
            ("", Ok([first, second].concat())),
            ("TYPE normal", Ok([first, second].concat())),
            ("type pubsub", Ok(String::new())),
            ("TYPE foo", Err("ERR Unknown client type 'foo'".to_owned())),
            ("ID 2 7 1", Ok([second, first].concat())),
            ("ID 999999", Ok(String::new())),
            ("ID -1", Ok(String::new())),
            ("ID x", Err("ERR Invalid client ID".to_owned())),
            ("ID", Err(SYNTAX.to_owned())),
            ("foo", Err(SYNTAX.to_owned())),
        ] {
            let expected = expected.map(|lines| lines.replace('\n', &format!(" {UNTRACKED}\n")));
            assert_eq!(list(filter), expected, "{filter}");
        }
        roll.leave(one);
        assert_eq!((roll.count(), roll.total(), roll.answer(two, About::Id)), (1, 2, Value::Integer(2)));
    }
}
