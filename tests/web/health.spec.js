// What administrators see first: health, free disk space, and storage by person. The tests drain
// all nodes, so they have a cluster of their own.

import { chmodSync, mkdirSync, statfsSync } from "node:fs";
import { Cluster } from "./support/cluster.js";
import { checkPage, expect, logIn, test as base } from "./support/test.js";

const test = base.extend({
  cluster: [
    // eslint-disable-next-line no-empty-pattern -- Playwright requires the pattern.
    async ({}, use) => {
      const cluster = await Cluster.start("--workers", "1");
      await use(cluster);
      await cluster.stop();
    },
    { scope: "worker", timeout: 180_000 },
  ],
});

test("the overview begins with what is wrong, and what to do @short", async ({ page, admin, cluster, context }) => {
  await page.goto("/");
  await expect(page.getByRole("heading", { level: 2 }).first()).toHaveText("Health");
  const health = page.locator("#health");
  await expect(health).not.toContainText("Critical");

  const nodes = (await admin.api("GET", "/nodes")).items.map(({ name }) => name);
  for (const name of nodes) await admin.api("POST", `/nodes/${name}/drain`, { reason: "new fans" });
  const job = await admin.submit("true");
  await expect(health).toContainText("Critical");
  const [finding] = (await admin.api("GET", "/health")).findings;
  expect(finding.check).toBe("no_schedulable_node");
  await expect(health.locator(".alert.bad")).toContainText(finding.message);
  await expect(health.locator(".alert.bad")).toContainText(finding.remedy.replaceAll("`", ""));
  await checkPage(page);
  const runbook = await health.getByRole("link", { name: "runbook" }).getAttribute("href");
  expect(await (await page.request.get(runbook)).text()).toContain("GodockerDiskPressure");
  for (const name of nodes) await admin.api("DELETE", `/nodes/${name}/drain`);
  await admin.goctl("wait", `${job}`);
  await expect(health).not.toContainText("Critical");

  await logIn(context, await cluster.createUser("reader"));
  await page.goto("/");
  await expect(page.getByText("Kept results and images")).toBeVisible();
  await expect(page.getByRole("main").getByRole("listitem").first()).toContainText("Run an analysis");
  await expect(health).toHaveCount(0);
});

test("nodes and volumes show their free space, and people what they store", async ({ page, admin, cluster }) => {
  mkdirSync(`${cluster.dir}/data`);
  chmodSync(cluster.dir, 0o755);
  await admin.goctl("admin", "volume", "set", "data", "--path", `${cluster.dir}/data`, "--mount", "/data");
  const [ada, bob] = [await cluster.createUser("ada"), await cluster.createUser("bob")];
  await ada.submit("head -c 1000000 /dev/urandom > small", "--wait", "--keep", "small");
  // A node reports a change of this size at once.
  await bob.submit("head -c 70000000 /dev/urandom > large", "--wait");

  const { blocks, bavail, bsize } = statfsSync(cluster.dir);
  for (const path of ["/nodes/worker-1", "/volumes/data"]) {
    await expect.poll(async () => (await admin.api("GET", path)).disk?.size_bytes).toBe(blocks * bsize);
    // Other tests write to the same disk.
    const { disk } = await admin.api("GET", path);
    expect(Math.abs(disk.available_bytes - bavail * bsize)).toBeLessThan(2 ** 32);
  }
  expect(await admin.goctl("nodes")).not.toContain("DISK");
  expect(await admin.goctl("nodes", "--columns", "+disk-free")).toMatch(/DISK-FREE\n.* [\d.]+[MGT]\n/);

  await page.goto("/");
  await expect(page.locator(".disks")).toContainText(/Volume data[\d.]+\w free of/);
  await page.getByRole("link", { name: "Storage by person" }).click();
  const cell = (user, label) => page.getByRole("row", { name: user }).locator(`[data-label="${label}"]`);
  await expect(async () => {
    await page.reload();
    await expect(cell("bob", "Job files")).toHaveText(/^66\.\dM$/, { timeout: 1000 });
    await expect(cell("ada", "Kept")).toHaveText(/^9\d\d(\.\d)?K$/, { timeout: 1000 });
  }).toPass();
  await expect(page.getByRole("rowheader").first()).toHaveText("bob");
  expect(await admin.goctl("admin", "storage")).not.toContain("bob");
  await checkPage(page);

  await page.setViewportSize({ width: 375, height: 700 });
  for (const path of ["/admin/storage", "/nodes", "/usage", "/fair-share"]) {
    await page.goto(path);
    const table = page.locator(".table");
    expect(await table.evaluate((it) => it.scrollWidth - it.clientWidth), path).toBe(0);
    await checkPage(page);
  }
});
