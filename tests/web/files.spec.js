// The files of a job: hostile names and content, previews, downloads, uploads and deletion.

import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import { ATTACK, checkPage, expect, test } from "./support/test.js";

/** A file name cannot have slashes. */
const NAME = `${ATTACK.replaceAll("/", "")} #?&%2e;.xml`;
/** An image of one pixel. */
const PNG = Buffer.from(
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR4" +
    "2mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==",
  "base64",
);

const link = (page, name) => page.getByRole("main").getByRole("link", { name, exact: true });
const row = (page, name) => page.getByRole("row").filter({ hasText: name });

async function download(page, control) {
  const [file] = await Promise.all([page.waitForEvent("download"), control.click()]);
  return readFileSync(await file.path());
}

async function upload(page, files) {
  await page.getByRole("button", { name: "Upload …" }).click();
  const toFile = ([name, data]) => ({ name, mimeType: "text/html", buffer: Buffer.from(data) });
  await page.getByLabel("Files to upload").setInputFiles(Object.entries(files).map(toFile));
  await page.getByRole("button", { name: "Upload", exact: true }).click();
}

async function finishedJob(user, script, ...options) {
  const id = await user.submit(`cd /mnt/go-docker; ${script}`, ...options);
  await user.goctl("wait", `${id}`);
  return id;
}

test("hostile names and content are shown as they are, and downloaded @short", async ({ page, user }) => {
  const script = `mkdir "$N" many; printf %s "$X" > "$N/$N"; ln -s "$X" link; mkfifo pipe
    echo odd > "$(printf 'a\\nb\\377')"; echo '<svg onload="alert(1)"/>' > fake.png
    cd many; touch $(seq 100 200)`;
  const id = await finishedJob(user, script, "--env", `X=${ATTACK}`, "--env", `N=${NAME}`);
  await page.goto(`/jobs/${id}/files`);
  await expect(row(page, "link →")).toContainText(ATTACK);
  await checkPage(page);
  const odd = row(page, "a\\x0ab\\xff").getByRole("link", { name: "Download" });
  expect(`${await download(page, odd)}`).toBe("odd\n");
  const archive = gunzipSync(await download(page, link(page, "Download as tar.gz")));
  expect(archive.includes(ATTACK) && archive.includes("fake.png")).toBe(true);
  expect(`${await download(page, link(page, "Download as zip"))}`).toMatch(/^PK/);

  await link(page, "fake.png").click();
  await expect(page.locator("pre.preview")).toContainText("<svg onload");
  await link(page, "work").click();
  await link(page, "many/").click();
  await link(page, "Next").click();
  await expect(page.locator("td.file-name")).toHaveText(["200"]);
  await link(page, "work").click();
  await link(page, `${NAME}/`).click();
  await link(page, NAME).click();
  await expect(page.locator("pre.preview")).toHaveText(ATTACK);
  await checkPage(page);
  expect(`${await download(page, link(page, "Download"))}`).toBe(ATTACK);

  const url = await link(page, "Download").getAttribute("href");
  const part = await page.request.get(url, { headers: { range: "bytes=3-8" } });
  expect([part.status(), await part.text()]).toEqual([206, "</pre>"]);
  expect(part.headers()).toMatchObject({
    "content-type": "application/octet-stream",
    "content-disposition": expect.stringMatching(/^attachment;/),
    "content-security-policy": expect.stringContaining("sandbox"),
    "x-content-type-options": "nosniff",
  });

  await link(page, "work").click();
  await row(page, `${NAME}/`).getByRole("button", { name: "Remove …" }).press("Enter");
  await page.getByRole("button", { name: "Remove", exact: true }).press("Enter");
  await expect(page.getByRole("status")).toHaveText(`Removed work/${NAME}.`);
  const { items } = await user.api("GET", `/jobs/${id}/files?path=work`);
  expect(items.map(({ name }) => name)).not.toContain(NAME);
  await page.goto(`/jobs/${id}/files/view?path=../../etc/passwd`);
  await expect(page.getByRole("alert")).toBeVisible();
});

test("files are uploaded and previewed", async ({ page, user, cluster }) => {
  const id = await user.submit("true", "--hold");
  await page.goto(`/jobs/${id}/files?path=`);
  await expect(page.getByText("A job has files once it has started")).toBeVisible();
  await user.goctl("release", `${id}`);
  await expect(link(page, "summary.json")).toBeVisible();
  const large = randomBytes(5 << 20);
  await upload(page, {
    [`\\${NAME}`]: "",
    "large.bin": large,
    "plot.png": PNG,
    "genes.csv": `gene,note\r\n"a,b","${ATTACK.replace('"', '""')}"\r\n${"c,d\n".repeat(50_000)}`,
  });
  await expect(page.getByRole("status")).toHaveText("Uploaded 4 files.");
  const { items } = await user.api("GET", `/jobs/${id}/files?path=work`);
  expect(items.map(({ name }) => name)).toContain(`\\x5c${NAME}`);

  const open = (name) => link(page, "work").click().then(() => link(page, name).click());
  await link(page, "large.bin").click();
  await expect(page.getByText("This file is not text (5M)")).toBeVisible();
  expect(large.equals(await download(page, link(page, "Download")))).toBe(true);
  await open(`\\x5c${NAME}`);
  await expect(page.getByText("This file is empty")).toBeVisible();
  await open("plot.png");
  await expect(page.getByAltText("plot.png")).toHaveJSProperty("naturalWidth", 1);
  await open("genes.csv");
  await expect(page.locator("tbody tr").first().locator("td")).toHaveText(["a,b", ATTACK]);
  await expect(page.locator("tr")).toHaveCount(200);
  await expect(page.getByText("Only a part of")).toBeVisible();
  await checkPage(page);

  // A form without any file is not collected in memory.
  const headers = { origin: cluster.url, "content-type": "multipart/form-data; boundary=b" };
  const endless = { headers, data: Buffer.alloc((1 << 20) + (128 << 10)) };
  const refused = await page.request.post(`/jobs/${id}/files/upload?path=work`, endless);
  expect(await refused.text()).toContain("no file where one is expected");
});

test.describe("without JavaScript", () => {
  test.use({ javaScriptEnabled: false });

  test("a file is uploaded and deleted", async ({ page, user }) => {
    const id = await finishedJob(user, "true");
    const content = () => user.api("GET", `/jobs/${id}/files/content?path=work/a.txt`);
    await page.goto(`/jobs/${id}/files`);
    await upload(page, { "a.txt": "text" });
    await expect(page.getByRole("status")).toHaveText("Uploaded work/a.txt.");
    expect(await content()).toBe("text");
    await row(page, "a.txt").getByRole("button", { name: "Remove …" }).click();
    await page.getByRole("button", { name: "Remove", exact: true }).click();
    await expect(page.getByRole("status")).toHaveText("Removed work/a.txt.");
    await expect(content()).rejects.toThrow("FILE_NOT_FOUND");
  });
});
