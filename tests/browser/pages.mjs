// Compares each page, as rendered in a browser, with the JSON for the same run or node. The `run` script executes this
// file.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect } from "node:net";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";

const { CHROMIUM, KVSIM, KVNODE, KV_PORT } = process.env;
// Every wait ends as soon as its condition is true, so a generous timeout does not slow down passing tests.
const PATIENCE = 90_000;
const beside = (name) => new URL(name, import.meta.url);

const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu", "--disable-quic"] });
after(() => browser.close());

// Opens a page and calls `check`. The page must not report errors or load external resources.
async function visit(name, url, check) {
  const page = await browser.newPage(), problems = [];
  page.setDefaultTimeout(PATIENCE);
  page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("request", (request) => request.url().startsWith(url) || problems.push(`loads ${request.url()}`));
  try {
    await page.goto(url);
    await check(page);
    assert.deepEqual(problems, []);
  } finally {
    await page.screenshot({ path: fileURLToPath(beside(`${name}.png`)), fullPage: true }).catch(console.warn);
    await page.close();
  }
}

// Returns the text of the cells in all visible rows.
const table = (page, rows, cells = "th, td") => page.locator(rows).evaluateAll((all, cells) =>
  all.filter((row) => row.checkVisibility()).map((row) => [...row.querySelectorAll(cells)].map((cell) => cell.textContent)), cells);

async function eventually(check) {
  for (const end = Date.now() + PATIENCE; ; await sleep(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

// Runs a `kvsim` command on a scenario that is known to fail, and calls `check` with the page and the JSON object.
async function visitFailure(command, code, check) {
  const url = beside(`${command}.html`);
  rmSync(url, { force: true });
  const words = [command, "tests/sim/small-failure.toml", "--seed", "1", "--json", "--html", fileURLToPath(url)];
  const { status, stdout, stderr } = spawnSync(KVSIM, words, { encoding: "utf8", timeout: PATIENCE });
  assert.equal(status, code, stderr);
  const json = JSON.parse(stdout), { promised, seen, place, context } = json.summary;
  await visit(command, url.href, async (page) => {
    assert.equal(await page.textContent(".badge"), json.verdict);
    assert.deepEqual(await table(page, "#summary tr"), [["promised", promised], ["seen", seen], ["where", place], ...context]);
    await check(page, json);
  });
}

test("a report marks the failure and collapses the passing checks", () => visitFailure("run", 1, async (page, json) => {
  const checks = (ok) => json.checks.filter((one) => one.ok === ok).map((one) => [ok ? "ok" : "FAIL", one.name, one.detail]);
  assert.deepEqual(await table(page, "#checks tr"), checks(false));
  await page.click("#checks summary");
  assert.deepEqual(await table(page, "#checks tr"), [...checks(false), ...checks(true)]);

  const counts = Object.entries(json.kinds).map(([kind, of]) => [kind, of.ok, of.rejected, of.unknown].map(String));
  assert.deepEqual((await table(page, "#operations tr:has(td)")).map((row) => row.slice(0, 4)).sort(), counts.sort());

  const [axis, mark] = await Promise.all([".rule", ".bar.failure"].map((shape) => page.locator(shape).first().boundingBox()));
  const share = json.checks.find((one) => !one.ok).findings[0].at_ns / json.sim_ns;
  assert.ok(Math.abs((mark.x - axis.x) / axis.width - share) < 0.01, "the failure is marked at the wrong time");
}));

// Reads a diagram as a person would: each arrow connects the participants named above its endpoints.
function readDiagram(svg) {
  const box = (shape) => shape.getBoundingClientRect(), middle = (shape) => box(shape).x + box(shape).width / 2;
  const names = [...svg.querySelectorAll(":scope > text")];
  const nameAt = (x) => names.find((name) => Math.abs(middle(name) - x) < 10)?.textContent;
  return [...svg.querySelectorAll("g")].map((row) => {
    const [moment, label] = row.querySelectorAll("text"), line = row.querySelector("line"), tip = row.querySelector("path, circle");
    return {
      event: parseInt(moment.textContent.slice(1)),
      from: line && nameAt(middle(tip) > middle(line) ? box(line).left : box(line).right),
      to: tip && nameAt(middle(tip)),
      isBold: getComputedStyle(label).fontWeight > 400,
      fits: box(label).width > 0 && box(label).right <= box(svg).right && box(label).bottom <= box(svg).bottom,
      text: label.textContent,
    };
  });
}

async function compareDiagram(svg, rows, needed) {
  const drawn = await svg.evaluate(readDiagram);
  assert.ok(rows.length > 0);
  assert.equal(drawn.length, rows.length);
  rows.forEach(({ event, from, to, what, changes }, place) => {
    const { text, ...shapes } = drawn[place];
    assert.deepEqual(shapes, { event, from, to, isBold: needed.includes(event), fits: true });
    assert.ok([what, ...changes].every((part) => text.includes(part)), text);
  });
}

test("an explanation lists events and draws both runs", () => visitFailure("explain", 0, async (page, json) => {
  assert.deepEqual(await table(page, "#story li", "span, a"), json.story.map((one) => [one.text, `#${one.event}`]));
  const needed = Object.keys(json.needed.marks).map(Number);
  await compareDiagram(page.locator("#happened svg"), json.rows, needed);
  await page.locator("#story a").last().click();
  assert.match(await page.textContent("#happened g:target text"), new RegExp(`^#${json.story.at(-1).event} `));

  assert.equal(await page.textContent("#nearest p"), json.nearest.text);
  await page.click("#nearest summary");
  await compareDiagram(page.locator("#nearest svg"), json.nearest.rows, []);
}));

// The page refreshes only once a second, so this comparison may need to be retried.
async function compareStatus(page, url, up) {
  const { cluster, ring, ready, clients } = await (await fetch(`${url}status`, { signal: AbortSignal.timeout(PATIENCE) })).json();
  assert.equal(cluster.members.filter((member) => member.state === "up").length, up);
  assert.deepEqual(await table(page, "header", "h1, strong"), [[`kvnode ${cluster.node}`, ready ? "ready" : "not ready"]]);
  assert.match(await page.textContent("#facts"), new RegExp(`^${up} of 3 nodes up · ${cluster.hints} hints .* clients: ${clients} `));
  const members = cluster.members.map((one) => [one.node, one.address, one.zone, one.state, String(one.slots)]);
  assert.deepEqual((await table(page, "#nodes tr")).map((row) => row.slice(0, 5)), members);
  assert.deepEqual(await page.locator("#ring path").allTextContents(), ring);
}

test("the status page updates when a node is killed", async (context) => {
  const words = ["dev", "--nodes", "3", ...(KV_PORT ? ["--base-port", KV_PORT] : [])];
  const cluster = spawn(KVNODE, words), ended = once(cluster, "exit");
  context.after(() => (cluster.kill(), ended));
  let printed = "";
  for (const stream of [cluster.stdout, cluster.stderr]) stream.on("data", (text) => (printed += text));
  await eventually(() => assert.ok(printed.includes("Ctrl-C") || cluster.exitCode !== null, printed));
  const find = (pattern) => printed.match(pattern)?.[1] ?? assert.fail(printed);
  const url = find(/(http:\S+) +# open/);

  await visit("status", url, async (page) => {
    await eventually(() => compareStatus(page, url, 3));
    process.kill(Number(find(/kill -9 (\d+)/)), "SIGKILL");
    const client = connect(Number(find(/-p (\d+) SET/)), "127.0.0.1").resume().unref();
    await eventually(async () => {
      client.write("SET greeting hello\r\n");
      assert.match((await table(page, "#latency tr")).find(([kind]) => kind === "write")[2], /\d m?s$/);
    });
    client.destroy();
    await eventually(() => compareStatus(page, url, 2));
  });
});
