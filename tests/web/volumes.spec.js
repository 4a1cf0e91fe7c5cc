// Uploads into a volume, and the dialog that picks files from one.

import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { dirname } from "node:path";
import { ATTACK, checkPage, chooseFiles, expect, routeNext, submitDialog, test as base, uniqueName } from "./support/test.js";

const MIB = 1 << 20;
const CONTENT = "**/volume-files/*/content*";

const test = base.extend({
  /** A volume to which all users may write. */
  volume: async ({ cluster, user }, use) => {
    const name = uniqueName("lab");
    const dir = `${cluster.dir}/${name}`;
    fs.mkdirSync(dir);
    fs.chmodSync(dir, 0o777);
    fs.chmodSync(cluster.dir, 0o755);
    const settings = { host_path: dir, mount_path: `/${name}`, writable: true, access: { users: [user.name] } };
    await cluster.admin.api("PUT", `/volumes/${name}`, settings);
    await use({ name, dir, url: `/storage/${name}` });
  },

  /** A folder on the user's computer. */
  laptop: ({ cluster }, use) => use(fs.mkdtempSync(`${cluster.dir}/laptop-`)),
});

const digest = (path) => createHash("sha256").update(fs.readFileSync(path)).digest("hex");
const outcome = (page) => page.locator("#upload-outcome");
const button = (page, name) => page.getByRole("button", { name, exact: true });
const choose = (page, paths) => chooseFiles(page.getByLabel("Upload files"), paths);

/** Writes files below `dir`, and returns their paths. */
function write(dir, files) {
  return Object.entries(files).map(([name, content]) => {
    const path = `${dir}/${name}`;
    fs.mkdirSync(dirname(path), { recursive: true });
    fs.writeFileSync(path, content);
    return path;
  });
}

/** Changes one byte of a file, and keeps its size and its time. */
function damage(path, offset) {
  const times = `${path}.times`;
  execFileSync("touch", ["-r", path, times]);
  const bytes = fs.readFileSync(path);
  bytes[offset] ^= 1;
  fs.writeFileSync(path, bytes);
  execFileSync("touch", ["-r", times, path]);
  fs.rmSync(times);
}

/** Chooses a file, and resolves to the route of its third request, before that is sent. */
async function startUpload(page, path) {
  let count = 0;
  let pause;
  const paused = new Promise((resolve) => (pause = resolve));
  await page.route(CONTENT, (route) => (++count === 3 ? pause(route) : route.continue()));
  await choose(page, path);
  return paused;
}

test("an interrupted upload continues as far as its checksums are equal @short", async ({ page, volume, laptop }) => {
  const [reads] = write(laptop, { "reads.fastq": randomBytes(6 * MIB + 5) });
  await page.goto(volume.url);
  await startUpload(page, reads);
  await expect(page.locator("#upload-bytes")).toHaveText(/^(512|768)K of 6M$/);
  await checkPage(page);
  await button(page, "Cancel").click();
  await expect(outcome(page)).toContainText("The upload is cancelled");
  await expect(page.locator("td.file-name")).toHaveText([/unfinished upload/]);
  const [partial, ...others] = fs.readdirSync(volume.dir);
  expect([partial, others]).toEqual([expect.stringMatching(/\.part$/), []]);

  // The first two sections of 224 KiB stay intact.
  damage(`${volume.dir}/${partial}`, 500 << 10);
  await page.reload();
  await choose(page, reads);
  await expect(outcome(page)).toHaveText("Uploaded 1 file. 448K were left from an earlier upload.");
  await expect(page.locator("td.file-name")).toHaveText(["reads.fastq"]);
  expect(digest(`${volume.dir}/reads.fastq`)).toBe(digest(reads));

  damage(reads, 6 * MIB);
  await choose(page, reads);
  await expect(page.getByRole("alert")).toContainText("a different file of the same name: reads.fastq");
  await checkPage(page);
  await button(page, "Skip").click();
  await expect(outcome(page)).toHaveText("Skipped: reads.fastq.");
  expect(digest(`${volume.dir}/reads.fastq`)).not.toBe(digest(reads));
  await choose(page, reads);
  await button(page, "Replace").click();
  await expect(outcome(page)).toHaveText("Uploaded 1 file.");
  expect(digest(`${volume.dir}/reads.fastq`)).toBe(digest(reads));
});

test("a folder is uploaded into a new one, and dropping it again sends only what is new", async ({ page, volume, laptop }) => {
  const files = { empty: "", "tiny é %41 #?.txt": "a\nb\n", [`deep/${"n".repeat(200)}`]: randomBytes(5000), "deep/zeros": Buffer.alloc(2 * MIB) };
  write(`${laptop}/run`, files);
  await page.goto(volume.url);
  await submitDialog(page, "New folder", { Name: "a/b" });
  await expect(page.getByRole("alert")).toContainText("a/b was not created: the name has a slash");
  await page.keyboard.press("Escape");
  await submitDialog(page, "New folder", { Name: "study 1" });
  await expect(page.getByRole("navigation", { name: "Path" })).toContainText("study 1");
  await chooseFiles(page.getByLabel("Upload a folder"), `${laptop}/run`);
  await expect(outcome(page)).toHaveText("Uploaded 4 files.");
  // The list is replaced after the upload, and a drop onto the old one would be lost.
  await expect(page.getByRole("link", { name: "run/" })).toBeVisible();

  write(`${laptop}/run`, { "deep/new": "n" });
  const devtools = await page.context().newCDPSession(page);
  const data = { items: [], files: [`${laptop}/run`], dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"]) {
    await devtools.send("Input.dispatchDragEvent", { type, x: 600, y: 400, data });
  }
  await expect(outcome(page)).toHaveText("Uploaded 1 file. The volume already had 4 files.");
  expect(`${execFileSync("diff", ["-r", `${laptop}/run`, `${volume.dir}/study 1/run`])}`).toBe("");
});

test("lost requests and responses are retried", async ({ page, volume, laptop, expectedErrors }) => {
  expectedErrors.push(/ERR_CONNECTION_RESET|status of 503/);
  const paths = write(laptop, { large: randomBytes(2 * MIB), small: "s" });
  await page.goto(volume.url);
  await page.evaluate(() => {
    const send = window.fetch;
    let count = 0;
    window.fetch = async (url, options) => {
      const response = await send(url, options);
      if (options.method === "PUT" && ++count % 2 === 1) throw new TypeError("the response is lost");
      return response;
    };
  });
  await routeNext(page, CONTENT, (route) => route.abort("connectionreset"), 2);
  await routeNext(page, "**/checksums*", (route) => route.fulfill({ status: 503, body: "no server" }), 2);
  await choose(page, paths);
  await expect(outcome(page)).toHaveText("Uploaded 2 files.");
  expect(`${execFileSync("diff", ["-r", laptop, volume.dir])}`).toBe("");
});

test("a file that changes during its upload does not get its name", async ({ page, volume, laptop, expectedErrors }) => {
  expectedErrors.push(/ERR_UPLOAD_FILE_CHANGED/);
  const [grown, edited] = write(laptop, { grown: randomBytes(4 * MIB), edited: randomBytes(4 * MIB) });
  const changes = [
    [grown, () => fs.appendFileSync(grown, "more"), "grown was not uploaded: it has changed on your computer"],
    // The browser does not notice this one.
    [edited, () => damage(edited, 0), "edited was not uploaded: it has changed during the upload"],
  ];
  for (const [path, change, message] of changes) {
    await page.goto(volume.url);
    const request = await startUpload(page, path);
    change();
    await request.continue();
    await expect(outcome(page)).toContainText(message);
  }
  expect(fs.readdirSync(volume.dir).filter((name) => !name.endsWith(".part"))).toEqual([]);
});

test("a file that appears during an upload is not replaced without a question", async ({ page, volume, laptop }) => {
  await page.goto(volume.url);
  const request = await startUpload(page, write(laptop, { reads: randomBytes(4 * MIB) }));
  const [other] = write(volume.dir, { reads: "of a colleague" });
  await request.continue();
  await button(page, "Skip").click();
  await expect(outcome(page)).toHaveText("Skipped: reads.");
  expect(fs.readFileSync(other, "utf8")).toBe("of a colleague");
});

test("small files are sent together, and replace none that appears meanwhile @short", async ({ page, volume, laptop, expectedErrors }) => {
  expectedErrors.push(/status of [45]\d\d/);
  const many = Array.from({ length: 600 }, (_, index) => [`${index % 7}/s${index}.fq`, `reads ${index}`]);
  write(`${laptop}/run`, Object.fromEntries(many));
  await page.goto(volume.url);
  let requests = 0;
  page.on("request", (request) => (requests += request.url().includes("/volume-files/")));
  await chooseFiles(page.getByLabel("Upload a folder"), `${laptop}/run`);
  await expect(outcome(page)).toHaveText("Uploaded 600 files.");
  expect(`${execFileSync("diff", ["-r", `${laptop}/run`, `${volume.dir}/run`])}`).toBe("");
  expect(requests).toBeLessThan(10);

  await page.reload();
  const appear = (route) => {
    write(volume.dir, { b: "of a colleague", d: "old" });
    return route.continue();
  };
  await routeNext(page, CONTENT, appear);
  await choose(page, write(laptop, { a: "1", b: "2", c: "3", d: "4" }));
  await button(page, "Skip").click();
  await expect(page.getByRole("alert")).toContainText("of the same name: d");
  await button(page, "Replace").click();
  await expect(outcome(page)).toHaveText("Uploaded 3 files. Skipped: b.");
  expect([..."abcd"].map((name) => fs.readFileSync(`${volume.dir}/${name}`, "utf8"))).toEqual(["1", "of a colleague", "3", "4"]);
});

test("errors name the file, the cause and the remedy", async ({ page, user, volume, laptop, expectedErrors }) => {
  expectedErrors.push(/status of 40[13]/);
  const paths = write(laptop, { "a\\b": "1", locked: "2", fine: "3", large: randomBytes(2 * MIB) });
  write(volume.dir, { "locked/other": "" });
  await page.goto(volume.url);
  await choose(page, paths);
  await expect(outcome(page).locator("p")).toContainText([
    "Uploaded 2 files.",
    /^a\\b was not uploaded: .* backslash .* Use another name/,
    /^locked was not uploaded: the volume has a folder of this name. Use another name/,
  ]);
  await checkPage(page);

  await page.getByRole("link", { name: "locked/" }).click();
  await page.waitForURL(/path=locked/);
  await choose(page, paths.slice(2));
  await expect(outcome(page).locator("p")).toContainText([
    /^fine was not uploaded: .*permission denied. Choose another folder/,
    /^large was not uploaded: .*permission denied. Choose another folder/,
  ]);
  await user.api("POST", "/logout");
  await choose(page, paths.slice(2));
  await expect(outcome(page)).toContainText("your session has ended. Log in again");
});

test("the picker returns files of several folders, and of all pages of a long one", async ({ page, volume }) => {
  const many = Array.from({ length: 1100 }, (_, index) => [`reads/s${index}_R1.fq`, ""]);
  const odd = ATTACK.replaceAll("/", "");
  write(volume.dir, { ...Object.fromEntries(many), [odd]: "", "sheet.csv": "", ".go-copy-ab.part": "" });
  await page.goto("/storage");
  const pick = (options) => page.evaluate(async (options) => {
    const { pickFiles } = await import(new URL("picker.js", document.querySelector("[src$='app.js']").src));
    return pickFiles(options);
  }, options);
  const dialog = page.getByRole("dialog");

  let picked = pick({ multiple: true, project: "default" });
  await dialog.getByLabel("Volume").selectOption(volume.name);
  await expect(dialog.getByRole("listitem")).toContainText(["reads/", odd, "sheet.csv"]);
  await expect(dialog.getByText("3 of 3 shown")).toBeVisible();
  await expect(button(dialog, "Add files")).toBeDisabled();
  await dialog.getByLabel("sheet.csv").check();
  await checkPage(page);
  await button(dialog, "reads/").click();
  await expect(dialog.getByText("1000 of 1100 shown")).toBeVisible();
  await expect(dialog.getByRole("link")).toHaveAttribute("href", `${volume.url}?project=default&path=reads`);
  await button(dialog, "Show all").click();
  await expect(dialog.locator("li")).toHaveCount(1100);
  await dialog.getByLabel("Filter by name").fill("999_r1");
  await dialog.getByLabel("Select all shown").check();
  await button(dialog, "Add files").click();
  expect(await picked).toEqual([`${volume.name}:sheet.csv`, `${volume.name}:reads/s999_R1.fq`]);

  picked = pick({ multiple: false });
  await dialog.getByLabel("s1_R1.fq").check();
  await button(dialog, `${volume.name}/`).click();
  await dialog.getByLabel("sheet.csv").check();
  await button(dialog, "Add files").click();
  expect(await picked).toEqual([`${volume.name}:sheet.csv`]);

  picked = pick({ multiple: true });
  await dialog.getByLabel("sheet.csv").check();
  await page.keyboard.press("Escape");
  expect(await picked).toEqual([]);
});
