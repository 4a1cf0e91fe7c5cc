// The log of a job. WEB_LOG_MIB=1024 runs the test of large logs at the size of a gigabyte.

import { readFileSync } from "node:fs";
import { Cluster } from "./support/cluster.js";
import { ATTACK, checkPage, expect, logIn, test } from "./support/test.js";

const LOG_MIB = Number(process.env.WEB_LOG_MIB ?? 16);

/** Shell code that waits until `proceed` has been called with this name. */
const waitFor = (name) => `until [ -e /mnt/go-docker/${name} ]; do sleep 0.1; done`;
const proceed = (user, id, name) =>
  user.api("PUT", `/jobs/${id}/files/content?path=work/${name}`, "");

const parts = (page) => page.locator("#parts");
const scrollTo = (page, top) => page.getByRole("log").evaluate((log, y) => log.scroll(0, y), top);

/** The complete lines of the page, after a check that none is lost or doubled. */
async function numbers(page) {
  const found = (await parts(page).textContent()).split("\n").slice(0, -1).map(Number);
  expect(found.filter((number, index) => number !== found[0] + index)).toEqual([]);
  return { first: found[0], last: found.at(-1), count: found.length };
}

test("output is live, with colours, progress and groups, and never runs @short", async ({
  page, user,
}) => {
  const script = `printf '\\033[31m%s\\033[0m\\n' "$X" | tee /dev/stderr
    printf '::group::%s\\ninside\\n10%%\\r\\342\\202' "$X"; ${waitFor("a")}
    printf '\\254 100%%\\n::endgroup::\\noutside\\n--- next\\n'`;
  const id = await user.submit(script, "--hold", "--env", `X=${ATTACK}`);
  await page.goto(`/jobs/${id}/log`);
  await expect(page.getByText("once the job has started")).toBeVisible();
  await user.goctl("release", `${id}`);
  await expect(page.locator("#parts .f1")).toHaveText(ATTACK);
  await expect(parts(page)).toContainText("inside");
  await proceed(user, id, "a");
  await expect(page.getByRole("log")).toHaveAttribute("data-complete");
  const lines = async () => (await parts(page).innerText()).split("\n").filter(Boolean);
  expect(await lines()).toEqual([ATTACK, ATTACK, "inside", "€ 100%", "outside", "--- next"]);
  await checkPage(page);
  await page.locator("#parts summary").first().press("Enter");
  await expect.poll(lines).toEqual([ATTACK, ATTACK, "outside", "--- next"]);

  await page.getByRole("link", { name: "Errors" }).click();
  await expect(parts(page)).toHaveText(ATTACK);
  await page.getByLabel("Text to find").fill(ATTACK.toUpperCase());
  await page.keyboard.press("Enter");
  await expect(page.locator("td mark")).toHaveText(ATTACK);
  await checkPage(page);
  await page.locator("td a").click();
  await expect(page.locator("#parts mark")).toHaveText(ATTACK);
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("link", { name: "Download", exact: true }).last().click(),
  ]);
  expect(readFileSync(await download.path(), "utf8")).toBe(`\x1b[31m${ATTACK}\x1b[0m\n`);
});

test("the stream continues on any head without a lost or doubled line", async ({
  page, context,
}) => {
  const cluster = await Cluster.start("--heads", "3", "--workers", "1");
  try {
    const user = await cluster.createUser("ada");
    await logIn(context, user);
    const id = await user.submit("for i in $(seq 9999); do printf $i; sleep 0.05; echo; done");
    let connections = 0;
    await page.route("**/log/live?*", (route) => {
      const head = cluster.info.heads[connections++ % 3].api;
      return route.continue({ url: route.request().url().replace(cluster.url, head) });
    });
    await page.goto(`${cluster.url}/jobs/${id}/log`);
    for (let round = 0; round < 4; round++) {
      const [{ last = 0 }, count] = [await numbers(page), connections];
      await expect.poll(async () => (await numbers(page)).last ?? 0).toBeGreaterThan(last + 5);
      // The page opens its stream again.
      await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
      await expect.poll(() => connections).toBeGreaterThan(count);
    }
    expect((await numbers(page)).first).toBe(1);
  } finally {
    await page.close();
    await cluster.stop();
  }
});

test("what was skipped is reached by scrolling, links and search", async ({
  page, user, browser, context,
}) => {
  const script = `echo 1; ${waitFor("a")}; seq 2 200000; ${waitFor("b")}; seq 200001 200005`;
  const id = await user.submit(script);
  await page.goto(`/jobs/${id}/log`);
  await expect(parts(page)).toHaveText("1");
  await proceed(user, id, "a");
  await expect.poll(async () => (await numbers(page)).last).toBe(200000);
  await expect(page.getByText(/MiB were skipped/)).toBeVisible();
  const scrollUntil = (top, read) =>
    expect.poll(() => scrollTo(page, top).then(read), { intervals: [20] });
  await scrollUntil(0, async () => (await numbers(page)).first).toBeLessThan(193000);
  expect((await numbers(page)).last).toBeLessThan(200000);
  await scrollUntil(1e9, async () => (await numbers(page)).last).toBe(200000);
  await proceed(user, id, "b");
  await expect.poll(async () => (await numbers(page)).last).toBe(200005);

  const storageState = await context.storageState();
  const plain = await browser.newPage({ javaScriptEnabled: false, storageState });
  await plain.goto(page.url());
  for (const [name, first] of [
    ["Earlier output", 199006],
    ["Go to start", 1],
    ["Later output", 501],
    ["Go to end", 199506],
  ]) {
    await plain.getByRole("link", { name, exact: true }).click();
    expect(await numbers(plain)).toMatchObject({ first, count: 500 });
  }
  await plain.getByLabel("Text to find").fill("999");
  await plain.keyboard.press("Enter");
  await expect(plain.locator("td.excerpt").last()).toHaveText("54999");
  await plain.getByRole("link", { name: "Search further" }).click();
  await expect(plain.locator("td.excerpt").first()).toHaveText("55999");
  await plain.close();
});

test("tasks and attempts are chosen, and others cannot read them", async ({
  page, user, cluster,
}) => {
  const script = `echo "task $GO_TASK_ID attempt $GO_ATTEMPT"
    if [ $GO_TASK_ID$GO_ATTEMPT = 21 ]; then ${waitFor("a")}; exit 1; fi`;
  const array = await user.submit(script, "--array", "1-2", "--retry", "1", "--retry-delay", "1s");
  await page.goto(`/jobs/${array}_1/log`);
  await expect(parts(page)).toHaveText("task 1 attempt 1");
  await page.getByLabel("Task", { exact: true }).fill("2");
  await page.keyboard.press("Enter");
  await expect(parts(page)).toHaveText("task 2 attempt 1");
  await proceed(user, `${array}_2`, "a");
  await expect(page.getByRole("link", { name: "Attempt 1" })).toHaveAttribute("aria-current");
  for (const number of [2, 1]) {
    await page.getByRole("link", { name: `Attempt ${number}` }).click();
    await expect(parts(page)).toHaveText(`task 2 attempt ${number}`);
  }
  await checkPage(page);

  const other = await cluster.createUser(`other-${user.name}`);
  const headers = { cookie: `__Host-session=${other.token}` };
  const paths = ["log", "log/part", "log/live?resume=0", "files", "files/archive", "terminal"];
  for (const path of [...paths, "files/download?path=stdout.log"]) {
    const response = await page.request.get(`/jobs/${array}_1/${path}`, { headers });
    expect(response.status(), path).toBe(404);
  }
});

/** Memory of a process that is not mapped from files, in MiB. */
function memoryMib(pid) {
  return readFileSync(`/proc/${pid}/status`, "utf8").match(/RssAnon:\s+(\d+)/)[1] / 1024;
}

/** The size of a tab, after its garbage has been collected. */
async function measure(tab) {
  await tab.requestGC();
  const devTools = await tab.context().newCDPSession(tab);
  const { usedSize, embedderHeapUsedSize } = await devTools.send("Runtime.getHeapUsage");
  const content = await tab.evaluate(() => ({
    elements: document.querySelectorAll("*").length,
    characters: document.getElementById("parts").textContent.length,
  }));
  return { ...content, heapMib: (usedSize + embedderHeapUsedSize) / 2 ** 20 };
}

test("large logs keep the tab and the head small", async ({ context, user, cluster }) => {
  test.setTimeout(180_000 + LOG_MIB * 500);
  const bytes = LOG_MIB * 2 ** 20;
  const share = Math.floor(bytes / 20);
  const programs = {
    lines: `yes | head -c ${bytes}`,
    "one line": `head -c ${share} /dev/zero | tr '\\0' x`,
    progress: `echo start; seq ${LOG_MIB * 1000} | sed 's/$/ reads aligned/' | tr '\\n' '\\r'`,
    random: `head -c ${share} /dev/urandom`,
  };
  const views = [];
  for (const [name, program] of Object.entries(programs)) {
    const script = `echo ready; ${waitFor("a")}; ${program}; printf '\\nthe end\\n'`;
    views.push({ name, id: await user.submit(script, "--cpus", "1") });
  }
  views.push({ ...views[0] });
  const head = cluster.info.heads[0].pid;
  const before = memoryMib(head);
  let peak = before;
  const sampler = setInterval(() => (peak = Math.max(peak, memoryMib(head))), 100).unref();
  for (const view of views) {
    view.tab = await context.newPage();
    await view.tab.goto(`/jobs/${view.id}/log`);
    await expect(parts(view.tab)).toHaveText("ready");
  }
  for (const { id } of views.slice(0, -1)) await proceed(user, id, "a");

  for (const { name, tab } of views) {
    const log = tab.getByRole("log");
    await expect(log).toHaveAttribute("data-complete", "", { timeout: 30_000 + LOG_MIB * 300 });
    for (const phase of ["followed", "finished"]) {
      if (phase === "finished") await tab.reload();
      expect((await parts(tab).textContent()).slice(-8), `${name}, ${phase}`).toBe("the end\n");
      const size = await measure(tab);
      expect(size.characters).toBeLessThan(600_000);
      expect(size.elements).toBeLessThan(5_000);
      expect(size.heapMib).toBeLessThan(50);
    }
  }
  clearInterval(sampler);
  expect(peak - before).toBeLessThan(30 * views.length);
  await expect(views[0].tab.locator(".part").last()).toHaveAttribute("data-end", `${bytes + 15}`);
  const progress = views[2].tab;
  const lines = async () => (await parts(progress).innerText()).split("\n").filter(Boolean);
  expect((await lines()).slice(-2)).toEqual([`${LOG_MIB * 1000} reads aligned`, "the end"]);
  await expect.poll(() => progress.locator(".part").count()).toBeGreaterThan(1);
  expect((await lines()).filter((line) => line.includes("reads"))).toHaveLength(1);
});

test("standard output points to the last error", async ({ page, user }) => {
  const job = await user.submit("echo fine; grpe x");
  await page.goto(`/jobs/${job}/log`);
  await expect(page.locator("#errors")).toContainText("grpe: not found");
});
