// Checks password authentication and per-user permissions with ioredis.
import { Redis } from "ioredis";
import { check, finish, host, run } from "./common.mjs";

const port = Number(process.env.KV_GUARDED_PORT);
const k = `iu:${run}`;
const connect = (options) => {
  const redis = new Redis({ host, port, maxRetriesPerRequest: 0, ...options });
  redis.on("error", () => {});
  return redis;
};
const message = (promise) => promise.catch((error) => error.message);

const admin = connect({ password: "kvpass" });
await check("password", async () => [await admin.set(k, "v"), await admin.get(k)], ["OK", "v"]);
const reader = connect({ username: "reader", password: "reads" });
await check("a reader can read", () => reader.get(k), "v");
await check("a reader cannot write", () => message(reader.set(k, "w")), (text) => String(text).startsWith("NOPERM"));
await check("no password", () => message(connect({}).get(k)), (text) => String(text).startsWith("NOAUTH"));
await check("wrong password", () => message(connect({ password: "no" }).get(k)), (text) => /WRONGPASS|NOAUTH/.test(text));
finish();
