// Two clients update a shopping cart concurrently. The application reads both values and merges them. Finally, a client
// reads its own writes through other nodes.
import { Redis } from "ioredis";
import { check, finish, host, port, run } from "./common.mjs";

const nodes = [0, 1, 2].map((number) => new Redis(port + number, host));
const [phone, laptop] = nodes;
const cart = `cart:${run}`;

// Replaces the values covered by the context and returns the new value's context. An empty context covers nothing.
async function write(client, value, context = "") {
  return (await client.call("KV.PUT", cart, value, "CONTEXT", context, "CONSISTENCY", "quorum"))[0];
}

// Returns a context and all concurrent values.
async function read(client) {
  const [context, ...values] = await client.call("KV.GET", cart, "CONSISTENCY", "quorum");
  return { context, values };
}

// Replaces the values with a single value that contains all their items.
async function merge() {
  const { context, values } = await read(laptop);
  const items = new Set(values.flatMap((value) => value.split(",")));
  return write(laptop, [...items].sort().join(), context);
}

await Promise.all([write(phone, "milk,eggs"), write(laptop, "milk,bread")]);
const both = ["milk,bread", "milk,eggs"];
await check("both values are kept", async () => (await read(phone)).values.sort(), both);
await check("GET returns one of them", () => phone.get(cart), (value) => both.includes(value));
await merge();
await check("the merged value replaces both", async () => (await read(phone)).values, ["bread,eggs,milk"]);

// Writes and reads wait for only one replica (`W one`, `R one`), but the context makes each read wait until it sees the
// client's own write.
await check("a client reads its own writes through any node", async () => {
  let { context } = await read(phone);
  const seen = [];
  for (let number = 0; number < 50; number += 1) {
    [context] = await nodes[number % 3].call("KV.PUT", cart, number, "CONTEXT", context, "W", "one");
    seen.push(await nodes[(number + 1) % 3].call("KV.WITH", "CONTEXT", context, "R", "one", "DO", "GET", cart));
  }
  return seen;
}, [...Array(50).keys()].map(String), 20000);
finish();
