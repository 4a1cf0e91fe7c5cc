// The terminal of a job.

import { IMAGE } from "./support/cluster.js";
import { ATTACK, checkPage, expect, test } from "./support/test.js";

const screen = (page) => page.locator(".xterm-rows");
const status = (page) => page.locator("#terminal-status");

async function connect(page, name) {
  await page.getByRole("button", { name }).press("Enter");
  await expect(status(page)).toHaveText("Connected.");
}

async function run(page, command) {
  await page.keyboard.type(`${command}\n`);
}

test("a shell runs in the job, follows the size, and says how it ended", async ({
  page, user, cluster,
}) => {
  const id = await user.submit("sleep 600", "--env", `X=${ATTACK}`);
  const response = await page.goto(`/jobs/${id}/terminal`);
  expect(response.headers()["content-security-policy"]).not.toMatch(/default-src[^;]*unsafe/);
  await expect(page.getByText(`ssh ${id}.go`)).toBeVisible();
  await connect(page, "Open a shell");
  await run(page, 'echo "$X"');
  await expect(screen(page)).toContainText(ATTACK);
  const rows = await screen(page).locator("> div").count();
  await page.setViewportSize({ width: 1280, height: 1000 });
  await expect(screen(page).locator("> div")).not.toHaveCount(rows);
  await run(page, "echo size $(stty size)");
  await expect(screen(page)).toContainText(`size ${await screen(page).locator("> div").count()} `);

  await page.getByLabel("Screen reader mode").check();
  await expect(page.locator(".xterm-accessibility-tree")).toContainText(ATTACK);
  await checkPage(page);
  await page.getByLabel("Screen reader mode").uncheck();
  await page.keyboard.press("Shift+Tab");
  await run(page, "exit 3");
  await expect(status(page)).toHaveText("The shell has ended with exit code 3.");

  await connect(page, "Open a shell");
  await page.keyboard.press("Shift+Tab");
  await expect(page.getByRole("button", { name: "Disconnect" })).toBeFocused();

  // Only a page of this origin may use the cookie for a session.
  const handshake = { connection: "upgrade", upgrade: "websocket", "sec-websocket-version": "13" };
  const headers = { ...handshake, origin: cluster.url.replace(/\d+$/, "1") };
  expect((await page.request.get(`/jobs/${id}/terminal/socket`, { headers })).status()).toBe(403);

  await user.goctl("cancel", `${id}`);
  await expect(status(page)).toContainText("has ended");
  await expect(page.getByText("A terminal needs a running job")).toBeVisible();
});

test("an interactive job is attached to, left, and attached to again", async ({ page, user }) => {
  const { id } = await user.api("POST", "/jobs", { image: IMAGE, cpu: 0.1, terminal: {} });
  await page.goto(`/jobs/${id}/terminal`);
  await connect(page, "Attach");
  await run(page, "a=6; echo is $((a * 7))");
  await expect(screen(page)).toContainText("is 42");
  await page.getByRole("button", { name: "Disconnect" }).click();
  await expect(status(page)).toHaveText("Disconnected.");
  await page.reload();
  await connect(page, "Attach");
  await expect(screen(page)).toContainText("is 42");
  await run(page, "exit $a");
  await expect(status(page)).toContainText("The session has ended");
  await expect.poll(async () => (await user.api("GET", `/jobs/${id}`)).exit_code).toBe(6);
});
