// The built-in apps, which the cluster installs from PyPI and conda-forge as it does for users.

import { chmodSync, cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { signOn } from "./support/provider.js";
import { PYTHON, test } from "./support/site.js";
import { expect } from "./support/test.js";

const CONDA = `${process.env.GODOCKER_CACHE}/conda`;
const INSTALLATION = { timeout: 600_000 };

test.skip(!existsSync(`${CONDA}/micromamba`), "needs uv and micromamba from conda-forge");
test.use({ heads: 3 });
test.describe.configure(INSTALLATION);

test.beforeAll(async ({ site }) => {
  const [tools, data] = [`${site.dir}/tools`, `${site.dir}/data`];
  cpSync(`${CONDA}/uv`, tools, { recursive: true, verbatimSymlinks: true });
  cpSync(`${CONDA}/micromamba/bin/micromamba`, `${tools}/micromamba`);
  cpSync("/etc/ssl/certs/ca-certificates.crt", `${tools}/ca-certificates.crt`);
  mkdirSync(data);
  chmodSync(data, 0o777);
  chmodSync(site.dir, 0o755);
  await site.admin("volume", "set", "tools", "--path", tools, "--mount", "/tools");
  await site.admin("volume", "set", "data", "--path", data, "--mount", "/data", "--rw");
  await site.admin("policy", "set", "--build-network", "host", "--build-volume", "tools");
  await site.admin("policy", "set", "--default-image", PYTHON);
});

/** A tab that stays open does not keep the app alive. */
async function expectIdleEnd(site, user) {
  await site.admin("policy", "set", "--app-idle-timeout", "60s");
  const show = expect.poll(() => user.goctl("show", "last"), { timeout: 240_000 });
  await show.toContain("its app and its CPUs were idle");
  await site.admin("policy", "set", "--app-idle-timeout", "0");
}

test("VS Code edits a file, and has the user's packages", async ({ page, site }) => {
  const user = await site.cluster.createUser("bob");
  const packages = `${site.dir}/requirements.txt`;
  writeFileSync(packages, "six==1.16.0\n");
  writeFileSync(`${site.dir}/data/notes.md`, "first\n");
  chmodSync(`${site.dir}/data/notes.md`, 0o666);
  const options = ["--environment", packages, "--volume", "data"];
  options.push("--", "--disable-workspace-trust");
  await page.goto(await user.goctl("app", "code-server", ...options));
  await page.getByRole("treeitem", { name: "notes.md" }).click({ timeout: 120_000 });
  await page.locator(".view-line", { hasText: "first" }).click();
  await page.keyboard.type(" second");
  await page.keyboard.press("Control+s");
  await expect.poll(() => readFileSync(`${site.dir}/data/notes.md`, "utf8")).toContain("second");

  // The preview is a frame with a service worker.
  await page.getByRole("button", { name: "Open Preview to the Side" }).click();
  const preview = page.frameLocator("iframe.webview").frameLocator("#active-frame");
  await expect(preview.locator("body")).toContainText("first second", { timeout: 120_000 });
  const version = ["python", "-c", "import six; print(six.__version__)"];
  expect(await user.goctl("exec", "-n", "last", "--", ...version)).toBe("1.16.0");
  await expectIdleEnd(site, user);
});

test("a notebook keeps its variables when its head is killed", async ({ page, site }) => {
  await site.admin("app", "set", "jupyter", "--volume", "data", "--workdir", "/data");
  await page.goto("/apps");
  await signOn(page, "ada");
  await page.getByRole("button", { name: "Start JupyterLab" }).click();
  await expect(page).toHaveURL(/job-\d+\.apps/, INSTALLATION);
  await page.locator(".jp-LauncherCard[data-category=Notebook]").click({ timeout: 120_000 });
  const run = async (code, output) => {
    await expect(page.locator("#jp-main-statusbar")).toContainText("Idle", { timeout: 120_000 });
    await page.locator(".jp-Cell .cm-content").last().fill(code);
    await page.keyboard.press("Shift+Enter");
    await expect(page.locator(".jp-OutputArea-output").last()).toHaveText(output);
  };
  await run("import os; answer = 6 * 7; os.getuid()", "24001");

  const reads = Buffer.from("ACGT\n".repeat(1 << 20));
  const chooser = page.waitForEvent("filechooser");
  await page.getByRole("button", { name: "Upload Files" }).click();
  await (await chooser).setFiles({ name: "reads.txt", mimeType: "text/plain", buffer: reads });
  const file = `${site.dir}/data/reads.txt`;
  await expect.poll(() => existsSync(file) && readFileSync(file).equals(reads)).toBe(true);

  process.kill(site.heads.shift().pid, "SIGKILL");
  page.on("dialog", (dialog) => dialog.accept());
  await page.reload();
  // JupyterLab has opened the uploaded file in front of the notebook.
  await page.locator(".jp-DirListing-item", { hasText: ".ipynb" }).dblclick({ timeout: 120_000 });
  await run("answer + 1", "43");
  await page.getByRole("button", { name: "New Launcher" }).first().click();
  await page.locator(".jp-LauncherCard", { hasText: "Terminal" }).last().click();
  await page.locator(".xterm-screen").click();
  await expect(async () => {
    await page.keyboard.type("command -v python >/data/python\n");
    expect(readFileSync(`${site.dir}/data/python`, "utf8")).toContain("/mnt/environment");
  }).toPass();
  await expectIdleEnd(site, await site.userOf(page));
});
