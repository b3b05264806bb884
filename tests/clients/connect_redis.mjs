// Checks connect-redis, the express-session store built on node-redis, in two combinations: the latest releases, and
// connect-redis 8 with node-redis 4, which parses the SCAN cursor as a number.
import * as store11 from "connect-redis";
import * as store8 from "connect-redis-8";
import * as redis6 from "redis";
import * as redis4 from "redis-4";
import { check, finish, host, listed, port, run } from "./common.mjs";

for (const [n, pair, { RedisStore }, { createClient }] of [
  [11, "connect-redis 11 with node-redis 6", store11, redis6],
  [8, "connect-redis 8 with node-redis 4", store8, redis4],
]) {
  const client = createClient({ url: `redis://${host}:${port}` });
  client.on("error", (error) => console.log("client error:", error.message));
  await check(`${pair}: connect`, async () => { await client.connect(); return client.isReady; }, true);
  const store = new RedisStore({ client, prefix: `cr:${run}:${n}:` });
  const session = (user) => ({ cookie: { originalMaxAge: 60000, expires: new Date(Date.now() + 60000).toISOString() }, user });
  const call = (name, ...args) => new Promise((yes, no) => store[name](...args, (error, value) => (error ? no(error) : yes(value))));

  await check(`${pair}: node-redis set and get`, async () => [await client.set(`${run}:${n}a`, "1"), await client.get(`${run}:${n}a`)], ["OK", "1"]);
  await check(`${pair}: node-redis multi`, () => client.multi().set(`${run}:${n}a`, "2").get(`${run}:${n}a`).incr(`${run}:${n}a`).exec(), ["OK", "2", 3]);
  await check(`${pair}: node-redis hash`, async () => { await client.hSet(`${run}:${n}h`, { a: 1, b: "x" }); return { ...(await client.hGetAll(`${run}:${n}h`)) }; }, { a: "1", b: "x" });
  await check(`${pair}: set`, () => call("set", "s1", session("ann")), () => true);
  await check(`${pair}: get`, async () => (await call("get", "s1"))?.user, "ann");
  await check(`${pair}: get on a missing session`, () => call("get", "none"), (got) => got == null);
  await check(`${pair}: ttl`, () => client.ttl(`cr:${run}:${n}:s1`), (t) => t > 55 && t <= 60);
  await check(`${pair}: touch`, async () => {
    const s = session("ann");
    s.cookie.expires = new Date(Date.now() + 600000).toISOString();
    await call("touch", "s1", s);
    return client.ttl(`cr:${run}:${n}:s1`);
  }, (t) => t > 590 && t <= 600);
  await check(`${pair}: set of 1,299 more sessions`, async () => { for (let i = 2; i <= 1300; i++) await call("set", `s${i}`, session(`u${i}`)); }, undefined, 30000);
  await listed(`${pair}: length`, () => call("length"), 1300);
  await listed(`${pair}: ids`, async () => (await call("ids")).length, 1300);
  await listed(`${pair}: all`, async () => new Set((await call("all")).map((s) => s.user)).size, 1300);
  await check(`${pair}: destroy`, async () => { await call("destroy", "s1"); return call("get", "s1"); }, (got) => got == null);
  await listed(`${pair}: length after destroy`, () => call("length"), 1299);
  await listed(`${pair}: clear`, async () => { await call("clear"); return call("length"); }, 0);
  await check(`${pair}: clear keeps other keys`, () => client.get(`${run}:${n}a`), "3");
}
finish();
