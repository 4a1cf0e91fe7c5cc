// Corrections: a job with its repairs, outdated results, and "Correct and run again".

import { writeFileSync } from "node:fs";
import { checkPage, chooseFiles, expect, test, uniqueName } from "./support/test.js";

const COUNT = 'mkdir out; echo "$sample $n $(cat $sample.txt)" > out/n; [ $n != 0 ]';
const csv = (rows) => `sample,n\n${rows.replaceAll(" ", "\n")}\n`;

async function attach(page, kind, name, text) {
  await chooseFiles(page.locator(`input[data-kind=${kind}]`), { name, mimeType: "text/plain", buffer: Buffer.from(text) });
  await expect(page.locator(`#attachments li[data-kind=${kind}]`).last()).toContainText(name);
}

/** Runs an array and its merge. `sheet` writes the file again. */
async function study(cluster, user, rows) {
  const file = `${cluster.dir}/${uniqueName("sheet")}.csv`;
  const sheet = (text) => (writeFileSync(file, csv(text)), ["--each-row", file]);
  const array = await user.submit(COUNT, ...sheet(rows));
  const merge = await user.submit("grep . out/*/n", "--results-of", `${array}:out`);
  await user.api("GET", `/jobs/${merge}/wait?timeout=60`);
  return { array, merge, sheet };
}

test("a study is corrected with a sheet and a file @short", async ({ page, user, cluster }) => {
  const { array } = await study(cluster, user, "liver,1 lung,0 brain,3");
  await page.goto(`/jobs/${array}_1`);
  await page.getByRole("link", { name: "Correct and run again" }).click();
  await attach(page, "sheet", "samples.csv", csv("skin,4 lung,2 liver,1"));
  await attach(page, "files", "lung.txt", "whole");
  await expect(page.locator("#plan")).toContainText("runs 3 of 3 tasks; added: skin; changed: liver; edited: lung");
  await page.locator("[name=accept]").check();
  await expect(page.locator("#plan")).toContainText("runs 2 of 3 tasks; added: skin; edited: lung; omitted: brain");
  await checkPage(page);
  await page.getByRole("button", { name: "Run again" }).click();
  await page.getByRole("link", { name: "Open the last step" }).click();
  await page.waitForURL(/jobs\/\d+$/);
  const merge = page.url().split("/").pop();
  await user.goctl("wait", merge);
  const lines = (await user.goctl("logs", "--stdout", merge)).trim().split("\n").map((line) => line.trim());
  expect(lines).toEqual(["out/0_skin/n:skin 4", "out/1_lung/n:lung 2 whole", "out/2_liver/n:liver 1"]);
  await page.goto(`/jobs/${array}`);
  await expect(page.locator(".outdated")).toContainText("has corrected it");
});

test("a correction begins with the options that have read the sheet @short", async ({ page, user, cluster }) => {
  const file = `${cluster.dir}/${uniqueName("sheet")}.csv`;
  writeFileSync(file, "#a\nb\n");
  const array = await user.submit("true", "--each-row", file, "--header-row", "0", "--sheet-keep", "comments");
  await user.goctl("wait", array);
  await page.goto(`/jobs/${array}/correct`);
  await attach(page, "sheet", "added.csv", "#a\nb\nc\n");
  await expect(page.locator("#plan")).toContainText(/runs 1 of 3 tasks; added: c\s*$/);
  await page.locator("#sheet-options [data-rule=comments]").uncheck();
  await attach(page, "sheet", "commented.csv", "#a\nb\nc\n");
  await expect(page.locator("#plan")).toContainText("omitted: #a");
  await page.locator("#sheet-options [data-key=header_row]").fill("");
  await attach(page, "sheet", "headed.csv", "sample\nc\n");
  await expect(page.locator("#plan")).toContainText("the new file is read without --header-row");
});

test("a job and its repair are one row, and a copy runs the sheet that it shows @short", async ({ page, user, cluster }) => {
  const { array, merge, sheet } = await study(cluster, user, "liver,1 lung,2 brain,3");
  const repair = (await user.goctl("rerun", "-q", "--wait", ...sheet("liver,1 lung,5 brain,3"), `${array}_1`)).trim();
  await page.goto("/jobs");
  await expect(page.locator(`#job-${array}`)).toContainText("3 of 3 tasks done, 1 repaired");
  await expect(page.locator(`#job-${repair}`)).toHaveCount(0);
  await page.goto(`/jobs/${array}`);
  await expect(page.locator("#joint-outcome")).toContainText("3 of 3 tasks done, 1 repaired");
  await checkPage(page);
  await page.goto(`/jobs/${merge}/files`);
  await expect(page.locator(".outdated")).toContainText("are outdated");
  await page.goto(`/jobs/${merge}/files/archive?path=work`);
  const download = page.waitForEvent("download");
  await page.getByRole("link", { name: "Download anyway" }).click();
  expect(await (await download).failure()).toBeNull();

  await page.goto(`/submit?from=${repair}`);
  await expect(page.locator("#verdict")).toContainText("1 of 3 rows will run: lung");
  await attach(page, "sheet", "sorted.csv", csv("brain,3 liver,1 lung,5"));
  await page.getByRole("button", { name: "Submit", exact: true }).click();
  await page.waitForURL(/jobs\/\d+$/);
  expect((await user.api("GET", new URL(page.url()).pathname)).array.count).toBe(3);
});

test("the row of a job selects its unfinished repair @short", async ({ page, user, cluster }) => {
  const { array } = await study(cluster, user, "liver,1 lung,0");
  const repair = (await user.goctl("rerun", "-q", "--hold", "--failed", array)).trim();
  await page.goto("/jobs");
  await expect(page.locator(`#select-${array}`)).toHaveValue(repair);
  await user.goctl("cancel", repair);
  await page.reload();
  await expect(page.locator(`#select-${array}`)).toHaveValue(`${array}`);
});
