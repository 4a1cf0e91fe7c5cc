// Results: reports in their sandbox, the gallery of an array, volumes, keeping and sharing.

import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { IMAGE } from "./support/cluster.js";
import { checkPage, confirm, expect, logIn, submitDialog, test, uniqueName } from "./support/test.js";

const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="%s" height="9"/>`;

const link = (page, name) => page.getByRole("main").getByRole("link", { name, exact: true });
const widths = (images) => () => images.evaluateAll((all) => all.map((one) => one.naturalWidth));

/** Creates a volume with these files. */
async function volume(cluster, files) {
  const name = uniqueName("data");
  const dir = `${cluster.dir}/${name}`;
  mkdirSync(`${dir}/qc`, { recursive: true });
  chmodSync(cluster.dir, 0o755);
  for (const [file, text] of Object.entries(files)) writeFileSync(`${dir}/qc/${file}`, text);
  await cluster.admin.goctl("admin", "volume", "set", name, "--path", dir, "--mount", `/${name}`);
  return { name, dir };
}

test("a report runs with its neighbours, and cannot use the web UI @short", async ({ page, user, expectedErrors }) => {
  expectedErrors.push(/CORS|ERR_FAILED|ERR_BLOCKED|403/);
  const held = await user.submit("true", "--hold");
  const script = `mkdir -p report/js; cd report; printf '${SVG}' 7 > ../fig.svg; echo 42 > n.json
    echo '<!DOCTYPE html><img src=../fig.svg><p></p><script type=module src=js/a.js></script>' > index.html
    echo 'localStorage.setItem("n", await (await fetch("n.json")).json());
      document.querySelector("p").textContent = localStorage.getItem("n")' > js/a.js`;
  await page.goto(`/jobs/${await user.submit(script, "--wait")}`);
  await expect(page.locator("#results td.file-name")).toHaveText(["fig.svg", "report/index.html", "report/n.json", "report/js/a.js"]);
  await checkPage(page);
  await expect(page.locator("#actions .primary:visible")).toHaveText(["Open report"]);
  await expect(page.locator(".suggested")).toHaveCount(0);
  await link(page, "Open report").click();
  const report = page.frameLocator("iframe");
  await expect(report.locator("p")).toHaveText("42");
  await expect.poll(widths(report.locator("img"))).toEqual([7]);
  await expect(report.locator("p").evaluate(() => parent.document.title)).rejects.toThrow(/SecurityError/);

  await page.goto(await link(page, "Open in a new tab").getAttribute("href"));
  expect((await page.request.get(page.url().replace("report/index.html", "cmd.sh"))).status()).toBe(404);
  const tried = await page.evaluate(async (id) => {
    const options = { method: "POST", mode: "no-cors", credentials: "include", body: new URLSearchParams({ reason: "" }) };
    await fetch(`/jobs/${id}/cancel`, options).catch(() => {});
    return [window.origin, await fetch("/tokens", { credentials: "include" }).catch(() => "denied")];
  }, held);
  expect(tried).toEqual(["null", "denied"]);
  expect((await user.api("GET", `/jobs/${held}`)).state).toBe("held");
});

test("an array has a gallery and one download, and is kept and shared @short", async ({ page, user, cluster, context }) => {
  const script = `printf '${SVG}' $GO_TASK_ID$fix > fig.svg; [ $GO_TASK_ID = 1 -o -n "$fix" ]`;
  const id = await user.submit(script, "--array", "1-3");
  await expect(user.goctl("wait", `${id}`)).rejects.toThrow();
  await user.goctl("rerun", "--wait", "--env", "fix=0", `${id}_2`);
  await page.goto(`/jobs/${id}`);
  const guest = await cluster.createUser(uniqueName("guest"));
  await submitDialog(page, "Share", { "Add users": guest.name });
  await expect(page.getByRole("definition").filter({ hasText: guest.name })).toBeVisible();
  await expect(page.locator("#results")).toContainText("1 failed task is not in the download.");
  await submitDialog(page, "Keep", { Title: "Widths of three figures" });
  await expect(page).toHaveURL("/results");
  await expect(page.getByText("Widths of three figures").first()).toBeVisible();
  await page.goto("/storage");
  await checkPage(page);

  await logIn(context, guest);
  await page.reload();
  await link(page, `${id}`).click();
  const [zip] = await Promise.all([page.waitForEvent("download"), link(page, "Download all").click()]);
  const read = "import sys, zipfile; z = zipfile.ZipFile(sys.argv[1]); print(*map(z.read, z.namelist()))";
  const packed = `${execFileSync("python3", ["-c", read, await zip.path()])}`;
  expect(packed.match(/width="\d+"|3: the task has not/g)).toEqual(['width="1"', 'width="20"', "3: the task has not"]);
  await link(page, "fig.svg").first().click();
  await expect.poll(widths(page.locator("figure img"))).toEqual([1, 20]);
  await expect(page.locator("figure").last()).toContainText("failed");
  await checkPage(page);

  await logIn(context, user);
  await page.goto("/storage");
  const kept = page.getByRole("table", { name: "Kept results" }).locator("tbody tr");
  await expect(kept).toHaveCount(1);
  await expect(async () => {
    await page.reload();
    await expect(kept).toContainText(/All results, \d files/, { timeout: 1000 });
  }).toPass();
  await expect(kept).toContainText(new RegExp(`This deletes \\d kept files of jobs ${id} and \\d+\\.`));
  await confirm(kept, "Remove");
  await expect(page.getByText(/its repair \d+ loses its kept results/)).toBeVisible();
  await page.getByRole("button", { name: "Remove anyway" }).click();
  await expect(page.getByText("Nothing is kept.")).toBeVisible();
});

test("results say when they are deleted, and a guest opens the report", async ({ page, user, cluster, context }) => {
  const script = "mkdir qc; echo '<p>notes' > a.html; echo '<p>all good' > qc/report.html";
  const id = await user.submit(script, "--wait");
  const job = await user.api("GET", `/jobs/${id}`);
  const days = (await user.api("GET", `/nodes/${job.node}`)).retention_days;
  await page.goto(`/jobs/${id}`);
  const shown = await page.locator("#expiry time").getAttribute("datetime");
  expect(Date.parse(shown)).toBe(Date.parse(job.finished_at) + days * 86_400_000);
  await page.getByRole("button", { name: "Keep them" }).click();
  await expect(page.getByRole("dialog")).toContainText(/Its files are deleted on \d+ \w+ \d{4}/);
  await page.getByRole("button", { name: "Keep results" }).click();
  await expect(page).toHaveURL("/results");
  await page.goto(`/jobs/${id}`);
  await expect(page.locator("#expiry")).toHaveText(/^Kept: All results, [^.]*\. $/);

  const guest = await cluster.createUser(uniqueName("guest"));
  await user.goctl("share", `${id}`, guest.name);
  await logIn(context, guest);
  await page.reload();
  await link(page, "Open report").click();
  await expect(page.frameLocator("iframe").locator("p")).toHaveText("all good");
});

test("the tables of all samples are shown as one, and caches come last @short", async ({ page, user }) => {
  const script = `[ $GO_ENTRY != lung ] || exit 1; mkdir -p __pycache__ out; : > __pycache__/a.pyc
    printf 'reads\\tlength\\n%s00\\t%s\\n' $GO_TASK_ID \${#GO_ENTRY} > out/stats.tsv`;
  const entries = ["liver", "lung", "kidney"];
  const { id } = await user.api("POST", "/jobs", { image: IMAGE, cpu: 0.1, script, entries });
  await expect(user.goctl("wait", `${id}`)).rejects.toThrow();
  await page.goto(`/jobs/${id}`);
  await expect(page.locator("#results td.file-name")).toHaveText(["out/stats.tsv", "__pycache__/a.pyc"]);
  await expect(page.locator("#results")).toContainText("1 failed sample is not in the download.");
  await link(page, "out/stats.tsv").click();
  await expect(page.getByRole("columnheader")).toHaveText(["Sample", "reads", "length", "File"]);
  const cells = (sample) => page.getByRole("row", { name: sample }).getByRole("cell");
  await expect(cells("liver")).toHaveText(["000", "5", /^Open/]);
  await expect(cells("lung")).toHaveText(["", "", "failed"]);
  await expect(cells("kidney")).toHaveText(["200", "6", /^Open/]);
  await checkPage(page);
});

test("a volume is browsed, and a page in it cannot read the data beside it", async ({ page, user, cluster }) => {
  const files = { "t.csv": "gene,n\nabc,3\n", "a.html": "<img src=f.svg>", "f.svg": SVG.replace("%s", "5") };
  const { name } = await volume(cluster, files);
  await page.goto("/storage");
  for (const step of [name, "qc/", "t.csv"]) await link(page, step).click();
  await expect(page.getByRole("cell")).toHaveText(["abc", "3"]);
  await link(page, "qc").click();
  await checkPage(page);
  await link(page, "a.html").click();
  await expect.poll(widths(page.frameLocator("iframe").locator("img"))).toEqual([5]);
  const url = await page.locator("iframe").getAttribute("src");
  expect((await page.request.get(url.replace("a.html", "t.csv"))).status()).toBe(404);
  await user.api("POST", "/logout");
  expect((await page.request.get(url)).status()).toBe(404);
});

test("a report of MultiQC draws its plots", async ({ page, user, cluster }) => {
  test.slow();
  const log = (n) => `1000 reads; of these:\n  1000 (100.00%) were unpaired; of these:
    ${n}0 (${n}.00%) aligned 0 times\n    ${100 - n}0 (${100 - n}.00%) aligned exactly 1 time
    0 (0.00%) aligned >1 times\n${100 - n}.00% overall alignment rate\n`;
  const { name, dir } = await volume(cluster, { "liver.log": log(12), "lung.log": log(31) });
  const install = fileURLToPath(new URL("../clients/support/environments.py", import.meta.url));
  const environment = `${execFileSync(install, ["multiqc"])}`.trim();
  execFileSync(`${environment}/bin/multiqc`, ["--no-version-check", "--quiet", "-o", "report", "qc"], { cwd: dir });
  await page.goto(`/jobs/${await user.submit(`cp -r /${name}/report .`, "--volume", name, "--wait")}`);
  await link(page, "report/multiqc_report.html").click();
  const report = page.frameLocator("iframe");
  await expect(report.getByRole("row").filter({ hasText: "lung" }).first()).toContainText("69.0");
  const plot = report.locator(".js-plotly-plot").first();
  await expect(plot).toContainText("liver");
  await report.getByRole("button", { name: "Percentages" }).click();
  await expect(plot).toContainText("100%");
});

test("a stored image is offered in the form, and removed @short", async ({ page, user, cluster }) => {
  const archive = `${cluster.dir}/${user.name}.tar`;
  execFileSync("docker", ["save", "--output", archive, "godocker/busybox:1"]);
  await user.goctl("images", "push", archive, "tool");
  const name = `godocker.internal/${user.name}/tool`;
  await page.goto("/submit");
  await expect(page.locator(`option[value="${name}"]`)).toHaveCount(1);
  await page.goto("/storage");
  await checkPage(page);
  await confirm(page, "Remove");
  await expect(page.getByText("You have stored no image.")).toBeVisible();
});
