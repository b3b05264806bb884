// The standalone ioredis client, used as shown in its README.
import { Redis } from "ioredis";
import { check, finish, host, listed, port, run } from "./common.mjs";

const redis = new Redis(port, host);
redis.on("error", (error) => console.log("client error:", error.message));
const k = (name) => `io:${run}:${name}`;

await check("set", () => redis.set(k("a"), "value"), "OK");
await check("get", () => redis.get(k("a")), "value");
await check("set with EX", async () => { await redis.set(k("ex"), "v", "EX", 10); return redis.ttl(k("ex")); }, (t) => t > 7 && t <= 10);
await check("getBuffer", async () => (await redis.getBuffer(k("a"))).toString(), "value");
await check("incr", async () => [await redis.incr(k("n")), await redis.incrby(k("n"), 4)], [1, 5]);
await check("hash", async () => { await redis.hset(k("h"), { a: 1, b: 2 }); return redis.hgetall(k("h")); }, { a: "1", b: "2" });
await check("set type", async () => { await redis.sadd(k("s"), 1, 3, 5); return (await redis.smembers(k("s"))).sort(); }, ["1", "3", "5"]);
await check("mset and mget", async () => { await redis.mset({ [k("x")]: "1", [k("y")]: "2" }); return redis.mget(k("x"), k("y"), k("none")); }, ["1", "2", null]);
await check("pipeline", () => redis.pipeline().set(k("p"), "1").get(k("p")).del(k("p")).exec(), [[null, "OK"], [null, "1"], [null, 1]]);
await check("multi", () => redis.multi().set(k("p"), "1").get(k("p")).exec(), [[null, "OK"], [null, "1"]]);
await listed("scanStream", async () => {
  const found = [];
  for await (const keys of redis.scanStream({ match: k("*"), count: 100 })) found.push(...keys);
  return found.sort();
}, ["a", "ex", "h", "n", "p", "s", "x", "y"].map(k));
await check("autopipelining", async () => {
  const auto = new Redis({ host, port, enableAutoPipelining: true });
  return Promise.all([auto.get(k("x")), auto.get(k("y"))]);
}, ["1", "2"]);
await check("set NX is rejected with an explanatory error", () => redis.set(k("nx"), 1, "NX").catch((e) => e.message), (m) => String(m).startsWith("UNSUPPORTED"));
await check("eval is rejected with an explanatory error", () => redis.eval("return 1", 0).catch((e) => e.message), (m) => String(m).startsWith("UNSUPPORTED"));
finish();
