// A colleague runs an analysis in the browser, corrects it, and finds its report again.

import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { IMAGE } from "./support/cluster.js";
import { ATTACK, checkPage, expect, logIn, routeNext, submitDialog, test, uniqueName } from "./support/test.js";

const QC = `#!/bin/sh
# SECRET_OF_THE_SCRIPT
set -e
mkdir out
gzip -dc "$fastq" \${mate:+"$mate"} > reads
awk -v sample="$sample" -v min="$MIN_LENGTH" 'NR % 4 == 2 && length($0) >= min {
  reads++; gc += gsub(/[GC]/, "") } END { print sample, reads + 0, gc + 0 }' reads > out/row
`;
const REPORT = `#!/bin/sh
mkdir report
{ echo '<!DOCTYPE html><html lang=en><title>QC</title><pre>'; cat out/*/row; } > report/index.html
`;
const FORM = {
  title: "Read QC",
  description: "Counts the reads of each sample, and their G and C.",
  samples: {
    fastq: { type: "file", label: "Reads", pattern: "*.fastq.gz" },
    mate: { type: "file", label: "Second reads", pattern: "*.fastq.gz", optional: true },
  },
  fields: { MIN_LENGTH: { type: "number", label: "Shortest read", default: 5, min: 1 } },
  report: "report/index.html",
};

const main = (page) => page.getByRole("main");
const link = (page, name) => main(page).getByRole("link", { name, exact: true });
const button = (page, name) => main(page).getByRole("button", { name, exact: true });
const cells = (page) => () => page.locator("#samples tbody tr").evaluateAll((rows) =>
  rows.map((row) => [...row.querySelectorAll("input")].map(({ value }) => value).join()));

/** Offers the analysis to a new project of `user`, and returns its address and its folder. */
async function offer(cluster, user, form = FORM) {
  const author = await cluster.createUser(uniqueName("author"));
  const lab = uniqueName("lab");
  await cluster.admin.api("PUT", `/projects/${lab}`, { members: [author.name, user.name] });
  const dir = mkdtempSync(`${cluster.dir}/analysis-`);
  const jobs = [
    { name: "qc", script: "qc.sh", each_sample: true },
    { name: "report", script: "report.sh", results_of: ["qc:out"] },
  ];
  const files = { "qc.sh": QC, "report.sh": REPORT, "qc.json": JSON.stringify({ form, jobs }) };
  for (const [name, text] of Object.entries(files)) writeFileSync(`${dir}/${name}`, text);
  const options = ["--upload", dir, "--share", lab, "--image", IMAGE, "--cpus", "0.1"];
  await author.goctl("template", "set", "read-qc", "--batch", `${dir}/qc.json`, ...options);
  return { address: `/analyses/${author.name}/read-qc`, author, dir };
}

/** The file of a sample, whose reads depend on `seed`. */
function fastq(name, seed) {
  const read = (index) => "GATTACAGGC".slice(index % 3, 4 + ((index * seed) % 7)).repeat(2);
  const reads = Array.from({ length: 200 + seed }, (_, index) => read(index));
  const text = reads.map((bases) => `@r\n${bases}\n+\n${"I".repeat(bases.length)}\n`).join("");
  return { name: `${name}.fastq.gz`, mimeType: "application/gzip", buffer: gzipSync(text) };
}

async function drop(page, files) {
  await expect(page.locator("#drop-zone")).toBeVisible();
  const listed = files.map(({ name, buffer }) => [name, [...buffer]]);
  const dataTransfer = await page.evaluateHandle((all) => {
    const transfer = new DataTransfer();
    for (const [name, bytes] of all) transfer.items.add(new File([new Uint8Array(bytes)], name));
    return transfer;
  }, listed);
  await page.dispatchEvent("#drop-zone", "drop", { dataTransfer });
}

/** What the script prints on this computer for a sample. */
function localRow(dir, sample, files, MIN_LENGTH) {
  const cwd = mkdtempSync(`${dir}/local-`);
  for (const { name, buffer } of files) writeFileSync(`${cwd}/${name}`, buffer);
  const [fastq, mate = ""] = files.map(({ name }) => name);
  const env = { PATH: process.env.PATH, sample, fastq, mate, MIN_LENGTH };
  execFileSync("sh", [`${dir}/qc.sh`], { cwd, env });
  return readFileSync(`${cwd}/out/row`, "utf8");
}

async function check(page, name) {
  await checkPage(page);
  await expect(main(page)).not.toContainText(/SECRET_OF_THE_SCRIPT|qc\.sh/);
  if (!process.env.PICTURES) return;
  for (const width of [375, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    await page.screenshot({ path: `${process.env.PICTURES}/analysis-${name}-${width}.png`, fullPage: true });
  }
}

test("twelve files, one of them truncated, become a kept report @short", async ({ page, user, cluster, context }) => {
  const { address, author, dir } = await offer(cluster, user);
  const files = Array.from({ length: 12 }, (_, index) => fastq(`mouse${index + 10}`, index + 1));
  const truncated = { ...files[6], buffer: files[6].buffer.subarray(0, 60) };
  await page.goto("/");
  await link(page, "Run an analysis").click();
  await check(page, "list");
  await link(page, "Open Read QC").click();
  await expect(page.getByRole("definition")).toContainText([author.name, IMAGE, "only the files that you pick", "none"]);
  await drop(page, files.with(6, truncated));
  await expect(page.locator("#sample-count")).toHaveText("12 samples");
  await page.getByLabel("Title of this run").fill("Mice of January");
  await page.getByLabel("Shortest read").fill("9");
  await check(page, "form");
  await expect(button(page, "Run")).toBeInViewport();
  await button(page, "Run").click();

  await expect(page.locator("#run-outcome")).toContainText("1 of 12 samples has failed", { timeout: 120_000 });
  const first = page.getByRole("group", { name: "Samples" }).locator("tbody tr").first();
  await expect(first).toContainText(/mouse16.*failed.*unexpected end of file/);
  await expect(page.locator("#actions .primary:visible")).toHaveText(["Correct and run again"]);
  await check(page, "failed");
  await link(page, "Correct and run again").click();
  await expect(page.locator("#samples")).toContainText("unexpected end of file");
  await page.locator("#sample-files").setInputFiles([files[6]]);
  await expect(page.locator("#notes")).toContainText("has the new mouse16.fastq.gz");
  await check(page, "correction");
  await button(page, "Run again").click();

  await expect(page.locator("#run-outcome")).toContainText("all 12 samples are done", { timeout: 120_000 });
  await expect(page.locator("#actions .primary:visible")).toHaveText(["Open report"]);
  const run = new URL(page.url()).pathname;
  await expect.poll(async () => (await user.api("GET", run)).report.kept.state).toBe("kept");
  const { steps } = await user.api("GET", run);
  expect((await user.api("GET", `/jobs/${steps[0].job}`)).lineage.counts.inherited).toBe(11);
  await page.reload();
  await check(page, "done");
  await link(page, "Open report").click();
  const expected = files.map((file) => localRow(dir, file.name.split(".")[0], [file], "9"));
  const rows = (await page.frameLocator("iframe").locator("pre").textContent()).trim().split("\n");
  expect(rows.toSorted()).toEqual(expected.map((row) => row.trim()));
  expect(new Set(expected.map((row) => row.split(" ")[2])).size).toBeGreaterThan(9);
  await check(page, "report");

  await link(page, "Back to the run").click();
  await submitDialog(page, "Rename", { Title: "Mice, first litter" });
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Mice, first litter");
  const stranger = await cluster.createUser(uniqueName("stranger"));
  await submitDialog(page, "Share", { "Add users": stranger.name });
  await expect(page.getByText(`under Results for ${stranger.name}`)).toBeVisible();
  await page.getByRole("navigation").getByRole("link", { name: "Results" }).click();
  await page.getByLabel("Title, name or sample").fill("MOUSE21");
  await button(page, "Search").click();
  await expect(page).toHaveURL(/search=MOUSE21/);
  await expect(main(page).locator("tbody tr")).toHaveText([/Mice, first litter.*succeeded12.*you delete it/]);
  await check(page, "results");

  await logIn(context, stranger);
  await page.goto("/results");
  await link(page, "Mice, first litter").click();
  await expect(link(page, "Open report")).toBeVisible();
  for (const path of [address, run, `${run}/correct`]) {
    expect((await page.request.get(path)).status()).toBe(404);
  }
});

test("a sheet, picked files and pairs are checked by row", async ({ page, user, cluster }) => {
  const fields = {
    ...FORM.fields,
    TEXT: { label: ATTACK, help: ATTACK, optional: true },
    KIND: { type: "choice", choices: ["dna", ATTACK], default: "dna" },
    TRIM: { type: "flag" },
    GENOME: { type: "file", optional: true },
  };
  const { address, dir } = await offer(cluster, user, { ...FORM, title: ATTACK, fields });
  const [a1, a2, b] = [fastq("a_R1", 1), fastq("a_R2", 2), fastq("b", 3)];
  const volume = uniqueName("data");
  const top = `${cluster.dir}/${volume}`;
  mkdirSync(top);
  chmodSync(cluster.dir, 0o755);
  for (const { name, buffer } of [a1, a2]) writeFileSync(`${top}/${name}`, buffer);
  await cluster.admin.goctl("admin", "volume", "set", volume, "--path", top, "--mount", `/${volume}`);

  await page.goto(address);
  const sheet = (text) => ({ name: "s.csv", mimeType: "text/csv", buffer: Buffer.from(text) });
  await page.locator("#sheet").setInputFiles(sheet("sample,reads\nb,b.fastq.gz\n"));
  await expect(page.locator("#notes")).toContainText("the sheet lacks the column fastq");
  await page.locator("#sheet").setInputFiles(sheet("Sample;Fastq\nlung;data/b.fastq.gz\nskin;c.fastq.gz\n"));
  await drop(page, [b]);
  await button(page, "Pick from a volume").click();
  const picker = page.getByRole("dialog");
  await picker.getByLabel("Volume").selectOption(volume);
  await picker.getByText(a1.name).waitFor();
  await picker.getByLabel("Select all shown").check();
  await picker.getByRole("button", { name: "Add files" }).click();
  const pair = `a,${volume}:${a1.name},${volume}:${a2.name}`;
  await expect.poll(cells(page)).toEqual(["lung,b.fastq.gz,", "skin,c.fastq.gz,", pair]);
  await page.getByLabel("Shortest read").fill("0");
  await button(page, "Run").click();
  await expect(page.locator("#outcome li")).toContainText(["is below 1", /Row 2 \(skin\), Reads.*is missing/]);
  await expect(page.getByLabel("Reads in row 2", { exact: true })).toHaveAttribute("aria-invalid", "true");
  await check(page, "refused");
  expect((await user.api("GET", "/jobs?include_finished=true")).items).toEqual([]);

  await button(page, "Remove row 2").click();
  await page.getByLabel("Shortest read").fill("3");
  await page.getByLabel("TRIM").check();
  await page.getByLabel("File for GENOME", { exact: true }).setInputFiles({ ...a1, name: b.name });
  await button(page, "Run").click();
  await link(page, "Open report").click({ timeout: 120_000 });
  const expected = localRow(dir, "lung", [b], "3") + localRow(dir, "a", [a1, a2], "3");
  await expect(page.frameLocator("iframe").locator("pre")).toHaveText(expected);
  const { env } = (await user.api("GET", `/jobs/${page.url().split("/").at(-2)}`)).spec;
  expect(env).toMatchObject({ TRIM: "true", KIND: "dna", TEXT: "" });
  expect(env.GENOME).toMatch(/^form-files\/\w{16}\/b.fastq.gz$/);
});

test("wrong mates start nothing until they are confirmed @short", async ({ page, user, cluster }) => {
  const { address } = await offer(cluster, user);
  const requested = new Promise((resolve) => routeNext(page, "**/samples.js", resolve));
  await page.goto(address, { waitUntil: "commit" });
  const script = await requested;
  await expect(page.locator("html")).toHaveClass(/has-script/);
  await expect(page.locator("#drop-zone")).toBeAttached();
  await expect(page.locator("#drop-zone")).toBeHidden();
  await script.continue();
  await drop(page, ["liver_R1", "liver_R2", "lung_R1", "lung_R2"].map(fastq));
  const mate = page.getByLabel("Second reads in row 1", { exact: true });
  await mate.fill("lung_R2.fastq.gz");
  await button(page, "Run").click();
  await expect(page.locator("#outcome")).toContainText("are not its first and second reads");
  await check(page, "doubt");
  expect((await user.api("GET", "/jobs?include_finished=true")).items).toEqual([]);
  await button(page, "The table is right: run").click();
  await page.waitForURL(/runs/);
});

test("files of one name are told apart by their folders @short", async ({ page, user, cluster }) => {
  const { address, dir } = await offer(cluster, user);
  await page.goto(address);
  await drop(page, [fastq("reads", 1)]);
  await drop(page, [fastq("reads", 2)]);
  await expect(page.locator("#notes")).toContainText("The table has another file reads.fastq.gz");

  await page.reload();
  const samples = { barcode01: fastq("reads", 1), barcode02: fastq("reads", 2) };
  for (const [sample, { name, buffer }] of Object.entries(samples)) {
    mkdirSync(`${dir}/pass/${sample}`, { recursive: true });
    writeFileSync(`${dir}/pass/${sample}/${name}`, buffer);
  }
  const devtools = await page.context().newCDPSession(page);
  const data = { items: [], files: [`${dir}/pass`], dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"]) {
    await devtools.send("Input.dispatchDragEvent", { type, x: 600, y: 400, data });
  }
  await expect(page.locator("#sample-count")).toHaveText("2 samples");
  await page.getByLabel("Shortest read").fill("9");
  await button(page, "Run").click();
  await expect(page.locator("#run-outcome")).toContainText("all 2 samples are done", { timeout: 120_000 });
  await link(page, "Open report").click();
  const expected = Object.entries(samples).map(([sample, file]) => localRow(dir, sample, [file], "9"));
  const rows = (await page.frameLocator("iframe").locator("pre").textContent()).trim().split("\n");
  expect(rows.toSorted()).toEqual(expected.map((row) => row.trim()));
});
