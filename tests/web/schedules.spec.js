// Schedules.

import { checkPage, confirm, expect, submitDialog, test } from "./support/test.js";

test("a schedule is created from a template, paused and removed", async ({ page, user }) => {
  await user.api("PUT", "/templates/report", { argv: ["true"] });
  await page.goto("/schedules");
  const fields = { Name: "nightly", "Cron expression": "0 24 * * *", "Time zone": "Asia/Tokyo" };
  await submitDialog(page, "New schedule", fields);
  await expect(page.getByRole("alert")).toContainText("not a valid hour");
  await page.getByLabel("Cron expression").fill("0 2 * * *");
  await page.getByRole("button", { name: "Save" }).click();
  const row = page.getByRole("row").filter({ hasText: "nightly" });
  await expect(row).toContainText("Asia/Tokyo");
  await checkPage(page);

  await row.getByRole("button", { name: "Pause" }).click();
  await expect(row).toContainText("paused");
  await row.getByRole("button", { name: "Resume" }).click();
  await expect(page.getByRole("status")).toContainText("resumed");
  expect((await user.api("GET", "/schedules/nightly")).next_run_at).toContain("T17:00");
  await confirm(row, "Remove");
  await expect(page.getByText("You have no schedules.")).toBeVisible();
});
