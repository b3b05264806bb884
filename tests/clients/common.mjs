// Code shared by the checks: the server's address, and helpers for reporting results.
import { isDeepStrictEqual, inspect } from "node:util";

export const host = process.env.KV_HOST ?? "127.0.0.1";
export const port = Number(process.env.KV_PORT ?? 7101);
export const run = Math.random().toString(36).slice(2, 10); // gives each run its own keys
let failures = 0;

export function report(name, good, text = "") {
  if (!good) failures += 1;
  console.log(`${good ? "ok  " : "FAIL"} ${name}${text ? ": " + text : ""}`);
  // A node is killed between the first two steps. A request that reaches a dying node has an unknown outcome, so the
  // remaining steps start after a short delay. These steps must succeed even though a node is down.
  if (process.env.KV_KILL_EARLY) {
    process.kill(Number(process.env.KV_KILL_EARLY), "SIGKILL");
    delete process.env.KV_KILL_EARLY;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
  }
}

// Runs one step. The step fails if it throws, takes longer than `limit` ms or returns the wrong result.
export async function check(name, step, want, limit = 4000) {
  let timer;
  const late = new Promise((_, no) => { timer = setTimeout(() => no(new Error(`no answer in ${limit} ms`)), limit); });
  try {
    const got = await Promise.race([step(), late]);
    const good = typeof want === "function" ? want(got) : isDeepStrictEqual(got, want);
    report(name, good, good ? "" : `got ${inspect(got)}, want ${typeof want === "function" ? "something else" : inspect(want)}`);
  } catch (error) {
    report(name, false, `${error.name}: ${error.message}`);
  }
  clearTimeout(timer);
}

// Runs a step that lists keys. Keys held only by stand-ins can take a second to appear in a listing, so the step is
// retried for up to three seconds until it returns the expected result.
export function listed(name, step, want) {
  const end = Date.now() + 3000;
  return check(name, async () => {
    let got = await step();
    while (!isDeepStrictEqual(got, want) && Date.now() < end) {
      await new Promise((yes) => setTimeout(yes, 50));
      got = await step();
    }
    return got;
  }, want, 8000);
}

export function finish() {
  console.log(failures ? `${failures} failed` : "all passed");
  process.exit(failures ? 1 : 0);
}
