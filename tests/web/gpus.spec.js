// The picture of all GPUs, on nodes with a stand-in for nvidia-smi.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { Cluster } from "./support/cluster.js";
import { ATTACK, checkPage, expect, logIn, test as base } from "./support/test.js";

const test = base.extend({
  cluster: [
    // eslint-disable-next-line no-empty-pattern -- Playwright requires the pattern.
    async ({}, use) => {
      const [cards, before] = [mkdtempSync(`${tmpdir()}/godocker-cards-`), process.env.PATH];
      writeFileSync(`${cards}/0.1`, "C 9000\n");
      const standIn = new URL("../site/programs/gpus", import.meta.url).pathname;
      Object.assign(process.env, { CARDS: cards, PATH: `${standIn}:${before}` });
      const cluster = await Cluster.start("--workers", "2", "--runtime", "process");
      process.env.PATH = before;
      await use(cluster);
      await cluster.stop();
      rmSync(cards, { recursive: true });
    },
    { scope: "worker", timeout: 180_000 },
  ],
});

test("one page shows the state of every GPU, and who uses it", async ({ page, cluster }) => {
  const drain = ["admin", "node", "drain", "worker-2", "--gpu", "GPU-1", "--reason", ATTACK];
  await cluster.admin.goctl(...drain);
  await expect.poll(() => cluster.admin.goctl("nodes", "worker-1")).toContain("used outside");
  await logIn(page.context(), cluster.admin);
  await page.goto("/nodes");
  await page.getByRole("link", { name: "GPUs", exact: true }).click();
  const tiles = (node) => page.getByLabel(`GPUs of ${node}`).getByRole("listitem");
  await expect(tiles("worker-1")).toHaveText([/^used outside.*24G.*root$/, /^free/]);
  await expect(tiles("worker-2").last()).toContainText(ATTACK);
  await checkPage(page);
});

test("a tile has the load and the time left, and only used GPU-hours count as used", async ({
  page, cluster, context,
}) => {
  const ada = await cluster.createUser("ada");
  await cluster.admin.api("PUT", "/users/ada/quota", { gpu_hours: 100 });
  const id = await ada.goctl("submit", "-q", "--gpus", "1", "--time", "20h", "--", "sleep", "600");
  await logIn(context, ada);
  await page.goto("/nodes?view=gpus");
  const tile = page.getByRole("listitem").filter({ hasText: `job ${id} of ada` });
  await expect(tile).toContainText(/\d+% load.*at most 19h 59m left/);
  await checkPage(page);
  await page.goto("/");
  await expect(page.getByText("0 of 100", { exact: true })).toBeVisible();
  await expect(page.getByText(/and 20(\.\d+)? reserved by running jobs/)).toBeVisible();

  await logIn(context, cluster.admin);
  await page.goto("/admin/storage");
  await expect(page.getByRole("row", { name: "ada" }).locator("[data-label='GPUs now']")).toHaveText("1");
  await ada.goctl("cancel", id);
});
