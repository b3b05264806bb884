// Checks rate-limiter-flexible and BullMQ. The rate limiter works only with keys that start with `strong:`. BullMQ does
// not work at all, because it relies on multi-key scripts.
import { Redis } from "ioredis";
import { Queue } from "bullmq";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { check, finish, host, port, run } from "./common.mjs";

const isRefused = (text) => String(text).startsWith("UNSUPPORTED");
const storeClient = new Redis({ host, port, enableOfflineQueue: false });
await new Promise((ready) => storeClient.once("ready", ready));

const consume = (limiter) => limiter.consume(run, 2).then((state) => state.consumedPoints, (why) => why.message ?? why.consumedPoints);
const options = { storeClient, points: 6, duration: 5 };
await check("RateLimiterRedis is rejected with an explanatory error", () => consume(new RateLimiterRedis(options)), isRefused);
const strong = new RateLimiterRedis({ ...options, keyPrefix: "strong:limit" });
await check("RateLimiterRedis works with a strong prefix", async () => {
  const points = [];
  for (let i = 0; i < 4; i++) points.push(await consume(strong));
  return points;
}, [2, 4, 6, 8]);

const queue = new Queue("Paint", { connection: { host, port } });
queue.on("error", () => {});
await check("BullMQ is rejected with an explanatory error", () => queue.add("cars", { color: "blue" }).catch((error) => error.message), isRefused);
finish();
