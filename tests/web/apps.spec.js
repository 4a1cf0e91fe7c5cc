// Who gets into an app, and what reaches it.

import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { DOMAIN, PYTHON, test } from "./support/site.js";
import { checkPage, confirm, expect, uniqueName } from "./support/test.js";

const PROGRAM = readFileSync(new URL("support/echo_app.py", import.meta.url), "utf8");
const OPTIONS = ["--image", PYTHON, "--cpus", "1", "--mem", "128M", "--web-port", "8000"];
const COMMAND = ["--", "python3", "-c", PROGRAM];

test.beforeAll(({ site }) =>
  site.admin("app", "set", "echo", "--title", "Echo", ...OPTIONS, ...COMMAND));

/** Starts an app of a new user with `goctl`. */
async function start(site) {
  const user = await site.cluster.createUser(uniqueName("user"));
  const link = await user.goctl("app", "echo");
  const { origin } = new URL(link);
  const headers = { authorization: `Bearer ${user.token}` };
  return { user, link, origin, headers, job: origin.match(/job-(\d+)/)[1] };
}

async function logIn(page, user) {
  await page.getByLabel("User").fill(user.name);
  await page.getByLabel("Password").fill(user.password);
  await page.getByRole("button", { name: "Log in" }).click();
}

/** In the page: opens `window.socket`, and returns its first message. */
function openSocket(url) {
  return new Promise((resolve) => {
    window.socket = new WebSocket(url.replace("http", "ws"));
    window.socket.onmessage = ({ data }) => resolve(data);
    window.socket.onerror = () => resolve("refused");
  });
}

test("only the owner gets in, and the app sees no credential @short", async ({ page, site }) => {
  const own = await start(site);
  const other = await start(site);
  const status = async (headers) => (await site.fetch(`${own.origin}/refused`, { headers })).status;
  const cookieOf = async (link) => (await site.fetch(link)).headers["set-cookie"]?.[0];
  expect(await status({})).toBe(401);
  expect(await status(other.headers)).toBe(404);
  expect(await status({ authorization: `Bearer ${site.cluster.admin.token}` })).toBe(403);
  expect(await cookieOf(other.link.replace(other.origin, own.origin))).toBeUndefined();
  expect(await status({ cookie: await cookieOf(other.link) })).toBe(401);
  expect(await cookieOf(other.link)).toBeUndefined();
  await expect(other.user.api("POST", `/jobs/${own.job}/app/tickets`)).rejects.toThrow("no job");
  const code = new URL(own.link).search.slice(1, -1);
  await expect(own.user.api("POST", "/login:code", { code })).rejects.toThrow("invalid");

  const direct = await site.fetch(`${own.origin}/api/v1/whoami`, { headers: own.headers });
  expect(JSON.parse(direct.text).path).toBe("/api/v1/whoami");
  expect(direct.text).not.toContain("god_");

  await page.goto(`${own.origin}/deep/link?a=b%20c`);
  await logIn(page, own.user);
  await expect(page).toHaveURL(`${own.origin}/deep/link?a=b%20c`);
  await page.goto(`${own.origin}/cookies`);
  const cookies = () => page.evaluate(async () => (await (await fetch("/")).json()).Cookie);
  expect(await cookies()).toBe("own=1");
  expect(await page.evaluate(openSocket, own.origin)).toBe("hello");

  // The other user sends the owner a link to their own app, whose script then runs.
  await page.goto(await other.user.goctl("app", other.job));
  await expect(page.locator("body")).toContainText(`job-${other.job}`);
  await expect(page.locator("body")).not.toContainText("own=1");
  expect(await page.evaluate(openSocket, `${own.origin}/refused`)).toBe("refused");
  const targets = ["cancel", "app"].map((end) => `${site.url}/jobs/${own.job}/${end}`);
  for (const url of [`${own.origin}/refused`, ...targets]) {
    const isRead = await page.evaluate(async (url) => {
      for (const tag of ["iframe", "img", "script"]) {
        await new Promise((onload) => document.body.append(
          Object.assign(document.createElement(tag), { src: url, onload, onerror: onload })));
      }
      const send = (more) => fetch(url, { credentials: "include", ...more }).catch(() => null);
      await send({ method: "POST", mode: "no-cors", body: "reason=none" });
      return Boolean(await send({}));
    }, url);
    expect(isRead).toBe(false);
  }
  await page.evaluate((domain) => {
    for (const name of ["own", "_xsrf"]) document.cookie = `${name}=other; Domain=${domain}`;
  }, DOMAIN);
  await page.goto(own.origin);
  expect(await page.evaluate(() => document.cookie)).toContain("_xsrf=other");
  expect(await cookies()).toBe("own=1");
  const log = await own.user.api("GET", `/jobs/${own.job}/logs?stream=stderr`);
  expect(log).toContain("/deep/link");
  expect(log).not.toMatch(/refused|godocker/);
  expect((await own.user.api("GET", `/jobs/${own.job}`)).cancel).toBeUndefined();
});

for (const [event, status, end] of [
  ["a logout", 401, (_, { user }) => user.api("POST", "/logout")],
  ["a disabled account", 401, (site, { user }) => site.admin("user", "disable", user.name)],
  ["the job", 409, (_, { user, job }) => user.goctl("cancel", job)],
]) {
  test(`access ends with ${event}`, async ({ page, site }) => {
    const app = await start(site);
    await page.goto(app.link);
    expect(await page.evaluate(openSocket, app.origin)).toBe("hello");
    await end(site, app);
    await page.waitForFunction(() => window.socket.readyState === WebSocket.CLOSED);
    await expect.poll(() => page.evaluate(async () => (await fetch("/")).status)).toBe(status);
  });
}

test("a logout also closes the apps of an earlier login in that browser", async ({ page, site }) => {
  const { user, origin } = await start(site);
  await page.goto(origin);
  await logIn(page, user);
  await expect(page).toHaveURL(origin);
  const status = () => page.evaluate(async () => (await fetch("/")).status);
  const tab = await page.context().newPage();
  await tab.goto("/device");
  await logIn(tab, user);
  await expect(tab.getByLabel("Code")).toBeVisible();
  expect(await status()).toBe(200);
  await tab.getByRole("button", { name: "Log out" }).click();
  await expect.poll(status).toBe(401);
});

test("large, many and failing requests leave an app usable", async ({ page, site }) => {
  const { link, origin, headers } = await start(site);
  const body = randomBytes(10 << 20).toString("hex");
  expect((await site.fetch(origin, { method: "POST", headers, body })).text === body).toBe(true);
  expect((await site.fetch(`${origin}/nonsense`, { headers })).status).toBe(502);
  await page.goto(link);
  const paths = Array.from({ length: 400 }, (_, index) => (index % 7 ? `/${index}` : "/close"));
  const seen = await page.evaluate((paths) =>
    Promise.all(paths.map(async (path) => (await (await fetch(path)).json()).path)), paths);
  expect(seen).toEqual(paths);
  const sizes = await page.evaluate(() => Promise.all(Array.from({ length: 24 }, async () => {
    const response = await fetch("/", { method: "POST", body: new Uint8Array(1 << 20) });
    return (await response.blob()).size;
  })));
  expect(sizes).toEqual(Array(24).fill(1 << 20));
});

test("one click starts an app, says why it waits, and opens it", async ({ page, site }) => {
  const user = await site.cluster.createUser(uniqueName("user"));
  await site.admin("node", "drain", "worker-1", "--reason", "new disk");
  await page.goto("/apps");
  await logIn(page, user);
  await page.getByText("Options").first().click();
  await checkPage(page);
  await page.getByRole("button", { name: "Start Echo" }).click();
  await expect(page.locator("#why")).toContainText("drained");
  await checkPage(page);
  await site.admin("node", "undrain", "worker-1");
  await expect(page).toHaveURL(/job-\d+\.apps[^/]+\/$/);
  await page.goto("/apps");
  await confirm(page.getByRole("row", { name: "echo" }), "Stop");
  await expect(page.locator("#status")).toContainText("cancelled");

  const array = await user.goctl("submit", "-q", "--array", "3", ...OPTIONS, ...COMMAND);
  await page.goto(`/jobs/${array}_3`);
  await page.getByRole("link", { name: "Open", exact: true }).click();
  await expect(page).toHaveURL(site.origin(`${array}-3`));
});

test("without a domain, goctl serves the app with a token", async ({ page, site }) => {
  const { user, job } = await start(site);
  await site.admin("policy", "set", "--app-domain", "none");
  await page.goto(`/jobs/${job}/app`);
  await logIn(page, user);
  await expect(page.getByRole("main")).toContainText("a wildcard in DNS");

  const env = { GOCTL_CONFIG: site.cluster.info.goctl_config, GOCTL_TOKEN: user.token };
  const goctl = site.goctl(env, "app", job);
  const link = new URL(await goctl.printed(/http:\S+/));
  await site.admin("policy", "set", "--app-domain", DOMAIN);
  expect((await site.fetch(link.origin)).status).toBe(401);
  expect((await site.fetch(`${link}0`)).status).toBe(401);
  await page.goto(link.href);
  await expect(page.locator("body")).toContainText('"path": "/"');
  await expect(page.locator("body")).not.toContainText(link.search.slice(1));
  expect(await page.evaluate(openSocket, link.origin)).toBe("hello");
  const [cookie] = (await site.fetch(link)).headers["set-cookie"];
  const headers = { cookie, origin: "http://127.0.0.1:1" };
  expect((await site.fetch(link.origin, { headers })).status).toBe(403);
  await user.goctl("cancel", job);
  await goctl.printed(/cancelled/);
});

test("an idle app is warned and ended, unlike one in use and other jobs", async ({ site }) => {
  const used = await start(site);
  const plain = await used.user.submit("sleep 600");
  const idle = await start(site);
  const job = (id) => site.cluster.admin.api("GET", `/jobs/${id}`);
  await site.admin("policy", "set", "--app-idle-timeout", "12s");
  const poll = expect.poll(async () => {
    const body = crypto.randomUUID().repeat(200);
    await site.fetch(used.origin, { headers: used.headers, method: "POST", body });
    await site.fetch(idle.origin, { headers: idle.headers, method: "POST", body: "x".repeat(7e3) });
    await site.fetch(idle.origin, { headers: idle.headers });
    return job(idle.job);
  }, { intervals: [500], timeout: 60_000 });
  await poll.toMatchObject({ state: "running", idle_since: expect.any(String) });
  await poll.toMatchObject({ state: "cancelled" });
  await site.admin("policy", "set", "--app-idle-timeout", "0");
  expect((await job(idle.job)).cancel.reason).toContain("its app and its CPUs were idle for 12 s");
  for (const id of [used.job, plain]) expect((await job(id)).cancel).toBeUndefined();
});

test("mistakes are named before an app is open", async ({ site }) => {
  const user = await site.cluster.createUser(uniqueName("user"));
  const plain = await user.submit("sleep 600");
  for (const [args, text] of [
    [["jupiter"], "use one of: code-server, echo, jupyter"],
    [["jupyter", "--image", PYTHON], "this image has no JupyterLab"],
    [["echo", "--network", "host"], "every user of the node"],
    [["echo", "--publish", "8000"], "let everybody into the app"],
    [[plain], "has no web port"],
  ]) {
    await expect(user.goctl("app", ...args)).rejects.toThrow(text);
  }
  for (const [args, text] of [
    [["app", "set", "viewer", "--", "serve"], "--web-port: is required"],
    [["app", "remove", "jupyter"], "is built in"],
    [["policy", "set", "--url", "https://hpc.example.org/ui"], "without a path"],
    [["policy", "set", "--app-domain", "https://apps.example.org"], "must be a domain"],
  ]) {
    await expect(site.admin(...args)).rejects.toThrow(text);
  }
});
