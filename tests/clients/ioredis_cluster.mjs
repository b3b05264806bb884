// The ioredis cluster client, used as shown in its README. If KV_KILL_PID is set, the check kills the node with that
// process ID. The client must then recover automatically.
import { Cluster } from "ioredis";
import { check, finish, host, port, report, run } from "./common.mjs";

const cluster = new Cluster([{ host, port }]);
cluster.on("error", (error) => console.log("client error:", error.message));
const k = (name) => `ic:${run}:${name}`;
const all = [...Array(300).keys()];

await check("set", async () => new Set(await Promise.all(all.map((i) => cluster.set(k(i), i)))), new Set(["OK"]));
await check("get", () => Promise.all(all.map((i) => cluster.get(k(i)))), all.map(String));
await check("incr", async () => [await cluster.incr(k("n")), await cluster.incr(k("n"))], [1, 2]);
await check("nodes", () => cluster.nodes("master").length, (n) => n >= 3);
await check("single-slot pipeline", () => cluster.pipeline().set("{" + k("t") + "}a", "1").get("{" + k("t") + "}a").exec(), [[null, "OK"], [null, "1"]]);
await check("single-slot multi", () => cluster.multi().set("{" + k("t") + "}b", "1").get("{" + k("t") + "}b").exec(), [[null, "OK"], [null, "1"]]);
await check("scaleReads slave", async () => {
  const reader = new Cluster([{ host, port }], { scaleReads: "slave" });
  return Promise.all(all.map((i) => reader.get(k(i))));
}, all.map(String));

if (process.env.KV_KILL_PID) {
  process.kill(Number(process.env.KV_KILL_PID), "SIGKILL");
  const start = Date.now(), errors = {};
  let count = 0, wrong = 0, slowest = 0, last = 0;
  while (Date.now() - start < 5000) {
    const i = count++ % all.length, before = Date.now();
    try {
      await cluster.set(k(i), `new${count}`);
      if ((await cluster.get(k(i))) !== `new${count}`) wrong += 1;
    } catch (error) {
      errors[error.message] = (errors[error.message] ?? 0) + 1;
      last = Date.now() - start;
    }
    slowest = Math.max(slowest, Date.now() - before);
  }
  console.log(`     ${count} pairs in 5 s, ${wrong} wrong, slowest ${slowest} ms, last error after ${last} ms, errors`, errors);
  report("keeps working after a node is killed", !Object.keys(errors).length && !wrong && slowest < 3000);
}
finish();
