// Checks that ioredis can use TLS and that it verifies the node's certificate.
import { readFileSync } from "node:fs";
import { Redis } from "ioredis";
import { check, finish, host, run } from "./common.mjs";

const port = Number(process.env.KV_GUARDED_PORT);
const k = `it:${run}`;
const value = "v".repeat(100_000); // many times longer than a TLS record
const connect = (tls) => new Redis({ host, port, password: "kvpass", maxRetriesPerRequest: 0, tls });

const client = connect({ ca: readFileSync("ca.crt") });
await check("a large value round-trips", async () => [await client.set(k, value), await client.get(k)], ["OK", value]);
const gets = () => Promise.all(Array.from({ length: 100 }, () => client.get(k)));
await check("large replies arrive intact", gets, (all) => all.length === 100 && all.every((reply) => reply === value));
const error = new Promise((resolve) => connect({}).on("error", (error) => resolve(error.code)));
await check("an unknown CA is rejected", () => error, "UNABLE_TO_VERIFY_LEAF_SIGNATURE");
finish();
