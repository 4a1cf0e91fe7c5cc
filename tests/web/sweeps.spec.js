// The tab "Tasks" of a sweep: rows and results as columns, their order, and the CSV.

import { readFileSync } from "node:fs";
import { ATTACK, checkPage, expect, test } from "./support/test.js";
import { IMAGE } from "./support/cluster.js";

const TRAIN = 'echo "{\\"auc\\": $depth, \\"note\\": \\"=1+1\\"}" >$GO_RESULT';

const tasks = (page) => page.getByRole("table", { name: "List of tasks" });
const firstRow = (page) => tasks(page).locator("tbody tr").first().locator("td");
const sortBy = (page, name) => tasks(page).getByRole("link", { name, exact: true }).click();

async function submit(user, rows, more = {}) {
  const request = { image: IMAGE, cpu: 0.1, memory_bytes: 1 << 26, script: TRAIN };
  return (await user.api("POST", "/jobs", { ...request, columns: ["name", "depth"], rows, ...more })).id;
}

async function exported(page) {
  const download = page.waitForEvent("download");
  await page.getByRole("link", { name: "Export CSV" }).click();
  return readFileSync(await (await download).path(), "utf8").trim().split("\n");
}

test("a sweep is ranked by its results, with those of its repair @short", async ({ page, user }) => {
  const id = await submit(user, [["a", "9"], [ATTACK, "10"], ["c", "2"]]);
  await user.goctl("wait", `${id}`);
  await page.goto(`/jobs/${id}/tasks`);
  await sortBy(page, "result.auc");
  await expect(firstRow(page)).toContainText([`${id}_2`, "c", "2", "2", "=1+1"]);
  await sortBy(page, "result.auc");
  await expect(firstRow(page)).toContainText([`${id}_1`, ATTACK, "10", "10"]);
  await expect(tasks(page).locator("[aria-sort=descending]")).toContainText("result.auc");
  await checkPage(page);

  const repair = (await user.goctl("rerun", "-q", "--wait", `${id}_0`)).trim();
  await page.reload();
  await expect(page.getByText("A repaired task is listed with")).toBeVisible();
  const lines = await exported(page);
  expect(lines[0]).toBe("job,sample,state,exit_code,run_seconds,row.name,row.depth,result.auc,result.note");
  expect(lines.slice(1).map((line) => line.split(",")[0])).toEqual([`${id}_1`, `${repair}_0`, `${id}_2`]);
  expect(lines[3]).toMatch(/,c,2,2,'=1\+1$/);

  await page.goto(`/jobs/${id}/tasks?sort=result.acu`);
  await expect(page.getByRole("alert")).toContainText("result.auc, result.note");
  await expect(tasks(page).locator("tbody tr")).toHaveCount(3);
});

test("a result that cannot be read is named before the others are ranked", async ({ page, user }) => {
  const id = await submit(user, [["a", "0,9"], ["b", "NaN"], ["c", ".5"]]);
  await user.goctl("wait", `${id}`);
  await page.goto(`/jobs/${id}/tasks?sort=-result.auc`);
  await expect(page.getByRole("alert")).toContainText(`${id}_0, whose result could not be read`);
  await page.getByRole("link", { name: "Sort the other tasks" }).click();
  await expect(firstRow(page)).toContainText([`${id}_2`, "0.5"]);
  const lines = await exported(page);
  expect(lines[0]).toMatch(/,result.auc,result.go_unread,result.note$/);
  expect(lines[2]).toMatch(/,,all fields,$/);
  expect(lines[3]).toMatch(/,b,NaN,,,'=1\+1$/);
});

test("a heading sorts the tasks of all pages @short", async ({ page, user }) => {
  const rows = Array.from({ length: 5_010 }, (_, index) => [`s${index}`, `${5_010 - index}`]);
  const id = await submit(user, rows, { hold: true });
  await page.goto(`/jobs/${id}/tasks`);
  await sortBy(page, "row.depth");
  await expect(firstRow(page).first()).toHaveText(`${id}_5009`);
  await page.getByRole("link", { name: "Next page" }).click();
  await expect(firstRow(page).first()).toHaveText(`${id}_4909`);
  const lines = await exported(page);
  expect(lines.slice(1).map((line) => line.split(",").at(-1))).toEqual(rows.map((row) => row[1]).reverse());
});
