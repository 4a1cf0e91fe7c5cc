// Files, folders, sample sheets and environment files on the page Submit.

import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { chmodSync, mkdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { IMAGE } from "./support/cluster.js";
import { ATTACK, checkPage, chooseFiles, expect, routeNext, test } from "./support/test.js";

const field = (page, label) => page.getByLabel(label, { exact: true });
const button = (page, name) => page.getByRole("button", { name, exact: true });
const attached = (page) => page.locator("#attachments li");
const card = (page, name) => page.locator(".card", { has: page.locator(`h2:text-is("${name}")`) });
const file = (name, text) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) });

function createFolder(files) {
  const folder = test.info().outputPath("study");
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(`${folder}/${path}`), { recursive: true });
    writeFileSync(`${folder}/${path}`, content);
  }
  return folder;
}

async function openForm(page, script) {
  await page.goto("/submit");
  await field(page, "Image").fill(IMAGE);
  await field(page, "CPUs").fill("0.1");
  await page.getByRole("textbox", { name: "Script", exact: true }).fill(script);
}

async function attach(page, label, files) {
  await chooseFiles(field(page, label), files);
  await expect(page.locator("#transfer")).toBeHidden();
}

/** Presses Submit, and returns the ID of the job. */
async function submit(page) {
  await button(page, "Submit").click();
  await page.waitForURL(/\/jobs\/\d+/);
  return page.url().split("/").at(-1);
}

async function saveAndOpenTemplate(page) {
  await button(page, "Save as template").click();
  await field(page, "Template name").fill("saved");
  await button(page, "Save").click();
  await expect(page.locator("main > .alert")).toHaveText("Template saved saved.");
  await page.goto("/submit?template=saved");
}

test("a folder arrives without what git ignores, and resumes", async ({
  page, user, expectedErrors,
}) => {
  const large = randomBytes(9 << 20);
  const names = `a.log keep.log top sub/top sub/b.log out/a sub/out x1.tmp xa.tmp deep/a/b/c.o
    deep/c.o c.o all/a all/b sub/own own a+b aab #c ${"é".repeat(70)}/long`.split(/\s+/);
  const folder = createFolder({
    ...Object.fromEntries(names.map((name) => [name, ""])),
    ".gitignore": "#c\n*.log\n!keep.log\n/top \nout/\nx[0-9].t?p\ndeep/**/*.o\nall/*\n!all/b\na+b",
    "sub/.gitignore": "own\r\n!b.log\r\n",
    "large.bin": large,
    "run.sh": "#!/bin/sh\nsha256sum large.bin; find . -type f -perm -100 ! -name cmd.sh | cut -c3-",
  });
  const git = (...args) => execFileSync("git", args, { cwd: folder, encoding: "utf8" });
  git("init", "--quiet");
  const expected = git("ls-files", "-z", "--others", "--exclude-standard").split("\0").slice(0, -1);

  // The head lists the missing parts by digest, so the last one may have any of the sizes.
  const sizes = [];
  expectedErrors.push(/ERR_FAILED/);
  await page.route("**/upload-parts/*", async (route) => {
    await expect(button(page, "Submit")).toBeDisabled();
    sizes.push(route.request().postDataBuffer().length);
    await (sizes.length === 3 ? route.abort() : route.continue());
  });
  await openForm(page, "./run.sh");
  await attach(page, "Folder", folder);
  await expect(page.getByRole("alert")).toContainText("The upload was interrupted");
  await attach(page, "Folder", folder);
  await expect(attached(page)).toContainText("study 9M");
  expect(sizes.slice(3)).toEqual([sizes[2]]);
  await expect(attached(page)).toContainText(`Sent ${sizes[2] >> 20}M. Left out: .git/, a+b`);
  await checkPage(page);

  const [digest, ...paths] = (await user.goctl("logs", "-f", await submit(page))).split("\n");
  expect(digest).toContain(createHash("sha256").update(large).digest("hex"));
  expect(paths.sort()).toEqual(expected.sort());
  await expect(card(page, "Attachments")).toContainText("study 9M");
});

test("attachments survive an error, a conversion, a template and a copy", async ({
  page, user,
}) => {
  await openForm(page, 'echo "$(cat *.txt) $sample $dose"');
  await attach(page, "Files", [file("<b>.txt", "a"), file("b.txt", "b")]);
  await attach(page, "Files", file("c.txt", "c"));
  await attach(page, "Sample sheet", file("s.csv", "sample;dose\r\nliver;007\r\nlung;1,5\r\n"));
  await page.getByRole("checkbox", { name: "c.txt" }).uncheck();
  await field(page, "Memory").fill("lots");
  await button(page, "Submit").click();
  await expect(page.locator("main > .alert")).toContainText("Memory: lots");
  await expect(field(page, "Memory")).toHaveAttribute("aria-invalid", "true");
  await expect(attached(page)).toContainText(["<b>.txt, b.txt", "2 rows with $sample, $dose"]);
  await field(page, "Memory").fill("64M");
  await expect(page.locator(".field-error")).toHaveCount(0);
  await button(page, "Script").click();
  await expect(button(page, "Script")).toHaveAttribute("aria-pressed", "true");
  await saveAndOpenTemplate(page);
  const id = await submit(page);
  expect(await user.goctl("logs", "-f", `${id}_0`)).toBe("ab liver 007");

  await page.goto(`/submit?from=${id}_1`);
  expect(await user.goctl("logs", "-f", `${await submit(page)}_1`)).toBe("ab lung 1,5");
  await page.goto(`/submit?from=${id}`);
  await attach(page, "Sample sheet", file("t.csv", "sample,dose\na,1\nb,2\nskin,3\n"));
  expect(await user.goctl("logs", "-f", `${await submit(page)}_2`)).toBe("ab skin 3");
});

test("a long sheet becomes an upload", async ({ page, user }) => {
  // The first is too long for a template, the second also for the form.
  for (const count of [1_000, 6_000]) {
    const rows = Array.from({ length: count }, (_, index) => `s${index},${"x".repeat(90)}\n`);
    await openForm(page, "echo $sample");
    await attach(page, "Sample sheet", file("long.csv", `sample,note\n${rows.join("")}`));
    await saveAndOpenTemplate(page);
    await expect(attached(page)).toContainText(`${count / 1_000},000 rows`);
    await page.getByText("More options").click();
    await page.getByText("Array of tasks").click();
    await field(page, "Only these indices").fill(`${count - 1}`);
    const task = `${await submit(page)}_${count - 1}`;
    expect(await user.goctl("logs", "-f", task)).toBe(`s${count - 1}`);
  }
});

test("files that cannot be attached are refused with the cause", async ({ page, user }) => {
  const folder = createFolder({ "raw/reads": "", "run.sh": "true" });
  truncateSync(`${folder}/raw/reads`, 21 * 2 ** 30);
  await openForm(page, "true");
  for (const [label, files, cause] of [
    ["Folder", folder, "exceed the limit of 20G. The largest parts are raw (21G), run.sh"],
    ["Files", file("cmd.sh", ""), "would replace the file cmd.sh"],
    ["Sample sheet", file("broken.xlsx", "PK\x03\x04"), "broken.xlsx"],
    ["Sample sheet", `${folder}/raw/reads`, "reads is larger than 4M"],
    ["Environment file", file(ATTACK, [0xff]), `${ATTACK}: not a text`],
  ]) {
    await attach(page, label, files);
    await expect(page.getByRole("alert")).toContainText(cause);
  }
  truncateSync(`${folder}/raw/reads`);
  await expect(attached(page)).toHaveCount(0);
  expect((await user.api("GET", "/uploads")).items).toEqual([]);
});

test("a job shows why its environment was not built, or its packages", async ({
  page, user, cluster,
}) => {
  // tests/site has the real installers. This one knows a single package.
  const installer = `#!/bin/sh
    [ "$1" = install ] || exit 0
    grep -q samtools conda.yml || { echo "nothing provides it" >&2; exit 1; }
    touch /mnt/environment/conda-meta/samtools-1.21-h0.json`;
  const tools = createFolder({ micromamba: installer });
  chmodSync(`${tools}/micromamba`, 0o755);
  const volume = { host_path: tools, mount_path: "/tools", access: { users: [user.name] } };
  await cluster.admin.api("PUT", "/volumes/installers", volume);
  const policy = { build_volume: "installers", conda_channels: ["file:///tools"] };
  await cluster.admin.api("PUT", "/policy/software", policy);

  await openForm(page, "true");
  await attach(page, "Environment file", file("environment.yml", "dependencies: [smatools]"));
  await expect(page.locator("#equivalent")).toContainText("--environment environment.yml");
  await field(page, "Name").fill("x".repeat(2_000));
  await button(page, "Submit").click();
  await expect(page.locator("main > .alert")).toContainText("Name");
  expect((await user.api("GET", "/uploads")).items).toEqual([]);

  await field(page, "Name").fill("sort");
  await submit(page);
  await expect(card(page, "Error output")).toContainText("nothing provides it");
  await page.getByRole("link", { name: "Copy to new job" }).click();
  await page.waitForURL(/submit/);
  await attach(page, "Environment file", file("environment.yml", "dependencies: [samtools]"));
  await saveAndOpenTemplate(page);
  await submit(page);
  await expect(page.locator("#outcome")).toHaveText("It succeeded");
  await page.getByText("Packages (1)").click();
  await expect(page.getByText("samtools=1.21=h0")).toBeVisible();
  await checkPage(page);
  await cluster.admin.api("PUT", "/policy/software", {});
  await cluster.admin.api("DELETE", "/volumes/installers");
});

test("the form passes the cases of goctl and Python @short", async ({ page, user }) => {
  const cases = JSON.parse(readFileSync(new URL("../clients/cases.json", import.meta.url)));
  const { rules, kept, omitted } = cases.folder;
  const files = Object.fromEntries([...kept, ...omitted].map((name) => [name, ""]));
  await openForm(page, "find . -type f ! -name cmd.sh | cut -c3-");
  await attach(page, "Folder", createFolder({ ...files, ...rules }));
  const listed = (await user.goctl("logs", "-f", await submit(page))).split("\n");
  expect(listed.sort()).toEqual([...kept, ...Object.keys(rules)].sort());

  for (const rule of cases.invalid_rules) {
    await page.goto("/submit");
    await attach(page, "Folder", createFolder({ ".goignore": rule }));
    await expect(page.getByRole("alert")).toContainText(`.goignore has the invalid rule ${rule}`);
  }

  await page.goto("/submit");
  await page.getByText("Sheet options").click();
  for (const [index, [text, options, table]] of cases.sheets.entries()) {
    for (const key of ["header_row", "separator"]) {
      await page.locator(`#sheet-options [data-key=${key}]`).fill(`${options[key] ?? ""}`);
    }
    for (const box of await page.locator("#sheet-options [data-rule]").all()) {
      await box.setChecked(options.keep === (await box.getAttribute("data-rule")));
    }
    await attach(page, "Sample sheet", file(`${index}.csv`, text));
    await expect(attached(page)).toContainText(`${index}.csv`);
    const [columns, ...rows] = table.split("/").map((row) => row.split("|"));
    await expect(attached(page).getByRole("columnheader")).toHaveText(columns);
    const value = await attached(page).locator("input").getAttribute("value");
    for (const part of [columns, rows]) expect(value).toContain(JSON.stringify(part));
  }
});

test("no file can be chosen before its script has loaded @short", async ({ page, user, expectedErrors }) => {
  expectedErrors.push(/ERR_FAILED/);
  const input = page.locator("input[data-kind=sheet]");
  for (const name of ["htmx.js", "attachments.js"]) {
    await routeNext(page, `**/${name}`, (route) => route.abort());
    await page.goto("/submit");
    await expect(page.getByRole("alert")).toContainText("Reload the page");
    await expect(input).toBeHidden();
  }

  const requested = new Promise((resolve) => routeNext(page, "**/attachments.js", resolve));
  await page.goto("/submit", { waitUntil: "commit" });
  const script = await requested;
  await expect(page.locator("html")).toHaveClass(/has-script/);
  await expect(input).toBeAttached();
  await expect(input).toBeHidden();
  await script.continue();
  await chooseFiles(input, file("samples.csv", "sample\nliver\n"));
  await expect(attached(page)).toContainText("samples.csv");
  await field(page, "Image").fill(IMAGE);
  await field(page, "CPUs").fill("0.1");
  await page.getByRole("textbox", { name: "Script", exact: true }).fill("echo $sample");
  await button(page, "Submit").click();
  await page.waitForURL(/\/jobs\/\d+/);
  expect(await user.goctl("logs", "-f", "last")).toContain("liver");
});
