// The page Submit: form, script, job file, templates, and running a job again.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { IMAGE } from "./support/cluster.js";
import { ATTACK, checkPage, expect, routeNext, test, uniqueName } from "./support/test.js";

const field = (page, label) => page.getByLabel(label, { exact: true });
const button = (page, name) => page.getByRole("button", { name, exact: true });
const script = (page) => page.getByRole("textbox", { name: "Script", exact: true });
const jobFile = (page) => page.getByRole("textbox", { name: "Job file" });
const unfold = (page, heading) => page.locator("summary", { hasText: heading }).first().click();

async function fill(page, values) {
  for (const [name, value] of Object.entries(values)) {
    await page.getByRole("textbox", { name, exact: true }).or(
      page.getByRole("combobox", { name, exact: true })).fill(value);
  }
}

/** Presses Submit, and returns the new job. */
async function submit(page, user) {
  await button(page, "Submit").click();
  await page.waitForURL(/\/jobs\/\d+/);
  return user.api("GET", `/jobs/${page.url().match(/\/jobs\/(\d+)/)[1]}`);
}

/** Copies the file and the command beside the form to a shell, and returns the job. */
async function submitEquivalent(page, user) {
  const [command, content] = (await page.locator("#equivalent code").allTextContents()).reverse();
  const cwd = mkdtempSync(`${tmpdir()}/godocker-submit-`);
  if (content) writeFileSync(`${cwd}/${command.match(/job\.\w+/)[0]}`, content);
  const env = {
    PATH: process.env.GODOCKER_BIN_DIR,
    GOCTL_CONFIG: user.cluster.info.goctl_config,
    GOCTL_TOKEN: user.token,
    GOCTL_FORMAT: "name",
  };
  const id = Number(execFileSync("/bin/sh", ["-c", command], { cwd, env, stdio: "pipe" }));
  rmSync(cwd, { recursive: true });
  return user.api("GET", `/jobs/${id}`);
}

function withoutDirectives(spec) {
  return { ...spec, script: spec.script.replace(/^#GO .*\n/gm, "") };
}

async function countJobs(user) {
  return (await user.api("GET", "/jobs?include_finished=true")).items.length;
}

test("the form offers what I may use, and submits what goctl would @short", async ({
  page, user, cluster,
}) => {
  const [mine, others] = [uniqueName("mine"), uniqueName("others")];
  for (const [name, users] of [[mine, [user.name]], [others, ["admin"]]]) {
    const volume = { host_path: `/tmp/${name}`, mount_path: `/${name}`, access: { users } };
    await cluster.admin.api("PUT", `/volumes/${name}`, volume);
    await cluster.admin.api("PUT", `/queues/${name}`, { access: { users } });
    await cluster.admin.api("PUT", `/projects/${name}`, { members: users });
  }
  await cluster.admin.api("PUT", `/users/${user.name}/quota`, { core_hours: 400 });
  await user.api("PUT", "/secrets/db", { value: "x" });

  await page.goto("/submit");
  await expect(page.locator("form.submit")).not.toContainText(others);
  const body = `#!/bin/sh\n# ${ATTACK}\necho "$1"\n`;
  await fill(page, { Image: IMAGE, Script: body, CPUs: "0.5", "Time limit": "90m" });
  await expect(page.locator("#verdict")).toHaveText(
    /fits (\d) of \d nodes, starts about now, 400 of 400 core-hours left/,
  );
  await fill(page, { Memory: "lots" });
  await expect(page.locator("#verdict")).toContainText("Memory: lots is not a size");

  await field(page, "Project").selectOption(mine);
  await field(page, "Queue").selectOption(mine);
  await field(page, `${mine} at /${mine}`).selectOption("Read only");
  await field(page, "db").check();
  for (const summary of await page.locator("form.submit summary").all()) await summary.click();
  await field(page, "Hold until I release it").check();
  await fill(page, {
    Name: ATTACK,
    Memory: "100M",
    Arguments: `"it's" '$HOME "x"' --root`,
    Variables: `A=${ATTACK}\nB= $(id) \`id\` \\ !x # é `,
    Entries: `${ATTACK}\nb`,
    Retries: "2:oom",
    Tags: "one\ntwo",
  });
  await expect(page.locator("#equivalent")).toContainText("job.yaml");
  await fill(page, { Entries: "", Indices: "1-3" });
  await expect(page.locator("#equivalent")).toContainText("#GO --array 1-3");
  await checkPage(page);

  const byGoctl = await submitEquivalent(page, user);
  const { spec } = await submit(page, user);
  expect(spec).toMatchObject({
    name: ATTACK,
    script: body,
    args: ["it's", '$HOME "x"', "--root"],
    env: { A: ATTACK, B: " $(id) `id` \\ !x # é " },
    cpu: 0.5,
    memory_bytes: 100 << 20,
    time_limit_seconds: 5400,
    project: mine,
    queue: mine,
    volumes: [{ name: mine, read_only: true }],
    secrets: [{ name: "db" }],
    array: "1-3",
    tags: ["one", "two"],
    hold: true,
  });
  expect(withoutDirectives(byGoctl.spec)).toEqual(spec);

  await user.goctl("cancel", "--yes", "all");
  for (const kind of ["volumes", "queues", "projects"]) {
    for (const name of [mine, others]) await cluster.admin.api("DELETE", `/${kind}/${name}`);
  }
});

test("running a job again loses nothing", async ({ page, user }) => {
  const base = { image: IMAGE, hold: true, memory_bytes: (64 << 20) + 1, time_limit_seconds: 61 };
  const { id: parent } = await user.api("POST", "/jobs", { ...base, argv: ["true"] });
  for (const [request, mode] of [
    [{ script: "#GO --cpu 9 -e HOME\ntrue", entries: [" a", ATTACK], only_tasks: "1" }, "Form"],
    [{ argv: ["sh", "-c", "a\n'b'"], dependency: `afterok:${parent}`, retry: "2" }, "Form"],
    [{ terminal: { rows: 50, detach_timeout_seconds: 90 }, nice: 3 }, "Form"],
    [{ script: "a\rb\n", args: ["1\n2"], env: { A: `'\n#GO --root\n${ATTACK}` } }, "Job file"],
  ]) {
    const { id } = await user.api("POST", "/jobs", { ...base, ...request });
    const { spec } = await user.api("GET", `/jobs/${id}`);
    await page.goto(`/submit?from=${id}`);
    await expect(button(page, mode)).toHaveAttribute("aria-pressed", "true");
    await expect(page.locator("#verdict")).not.toBeEmpty();
    expect((await submitEquivalent(page, user)).spec).toEqual(spec);
    const again = await submit(page, user);
    expect(again.id).not.toBe(id);
    expect(again.spec).toEqual(spec);
  }
});

test("scripts and job files are typed or uploaded, and convert", async ({ page, user }) => {
  await page.goto("/submit");
  const upload = (name, text) =>
    field(page, "Script or job file").setInputFiles({
      name, mimeType: "text/plain", buffer: Buffer.from(text),
    });
  await upload("align.sh", `#!/bin/sh\r\n#GO -i ${IMAGE} --mem 70M --hold\r\ntrue\r\n`);
  await expect(page.locator("#verdict")).toContainText("start unknown");
  await checkPage(page);

  const text = await script(page).inputValue();
  for (const [line, error] of [
    ["--env PATH", "only goctl can copy a variable"],
    ["--each-line /etc/passwd", "only goctl can read a file"],
    ["--help", "script:1: unexpected argument '--help'"],
  ]) {
    await script(page).fill(`#GO ${line}\ntrue`);
    await expect(page.locator("#verdict")).toContainText(error);
  }
  await script(page).fill(text);
  await button(page, "Form").click();
  await expect(field(page, "Memory")).toHaveValue("70M");
  await expect(script(page)).toHaveValue("#!/bin/sh\ntrue\n");
  await button(page, "Job file").click();
  await expect(jobFile(page)).toHaveValue(/name: align\n/);

  await upload("job.toml", `image = "${IMAGE}"\nargv = ["true"]\nname = "toml"\nhold = true\n`);
  await expect(jobFile(page)).toHaveValue(/toml/);
  await expect(page.locator("#verdict")).toContainText("start unknown");
  await checkPage(page);
  expect((await submit(page, user)).spec).toMatchObject({ name: "toml", argv: ["true"] });
});

test("templates are saved, loaded and removed", async ({ page, user, cluster }) => {
  await page.goto("/submit");
  await fill(page, { Name: ATTACK, Script: "echo hello" });
  for (const [name, message] of [[ATTACK, "letters, digits"], ["hello", "Template hello saved"]]) {
    await button(page, "Save as template").click();
    await field(page, "Template name").fill(name);
    await page.keyboard.press("Enter");
    await expect(page.locator("main > .alert")).toContainText(message);
    await expect(field(page, "Name")).toHaveValue(ATTACK);
  }
  const saved = JSON.parse(await user.goctl("template", "show", "hello", "-o", "json"));
  expect(saved).toEqual({ name: ATTACK, script: "echo hello" });
  await expect(cluster.admin.api("GET", "/templates/hello")).rejects.toThrow("NOT_FOUND");

  await user.goctl("template", "set", "sort", "--mem", "3G", "--", "sort", "a b");
  await page.goto("/submit");
  await page.getByRole("link", { name: "sort" }).click();
  await expect(field(page, "Memory")).toHaveValue("3G");
  await page.getByRole("row", { name: "hello" }).getByRole("button", { name: "Remove" }).click();
  await checkPage(page);
  await button(page, "Remove template").click();
  await expect(page.locator("main > .alert")).toHaveText("Template hello removed.");
  await expect(page.getByRole("textbox", { name: "Command" })).toHaveValue("sort 'a b'");
  expect(await user.goctl("template", "ls", "-o", "name")).toBe("sort");
  await user.goctl("template", "rm", "sort");
  expect((await user.api("GET", "/templates")).items).toEqual([]);
});

test("a script that is chosen while the page loads is opened @short", async ({ page, user }) => {
  const requested = new Promise((resolve) => routeNext(page, "**/app.js", resolve));
  await page.goto("/submit", { waitUntil: "commit" });
  const held = await requested;
  const buffer = Buffer.from(`#GO --image ${IMAGE} --cpu 0.1\necho early\n`);
  const script = { name: "a.sh", mimeType: "text/plain", buffer };
  await field(page, "Script or job file").setInputFiles(script);
  await held.continue();
  await expect(page.getByRole("textbox", { name: "Script", exact: true })).toHaveValue(/echo early/);
  const { id } = await submit(page, user);
  expect(await user.goctl("logs", "-f", `${id}`)).toBe("early");
});

test.describe("without JavaScript", () => {
  test.use({ javaScriptEnabled: false });

  test("errors keep every field, and a form submits once", async ({ page, user }) => {
    await page.goto("/submit");
    await expect(page.locator("#sheet-options")).toBeHidden();
    const sections = page.locator("form.submit details:not(#sheet-options) > summary");
    for (const summary of await sections.all()) await summary.click();
    const texts = "form.submit > .card :is(input[type=text], textarea):not(#sheet-options *)";
    for (const input of await page.locator(texts).all()) await input.fill(ATTACK);
    const values = () => page.locator(texts).evaluateAll((all) => all.map(({ value }) => value));
    const typed = await values();
    await button(page, "Submit").click();
    await expect(page.getByRole("alert")).toBeVisible();
    expect(await values()).toEqual(typed);
    const binary = { name: "a.out", mimeType: "text/plain", buffer: Buffer.from([0xff]) };
    await field(page, "Script or job file").setInputFiles(binary);
    await button(page, "Open").click();
    await expect(page.getByRole("alert")).toContainText("a.out: not a text");
    expect(await values()).toEqual(typed);

    await page.goto("/submit");
    await fill(page, { Image: "No Image", Script: "true", CPUs: "0.1" });
    await button(page, "Submit").click();
    await expect(page.getByRole("alert")).toContainText("Image: ");
    await fill(page, { Image: IMAGE });
    await page.keyboard.press("Enter");
    await expect(page.locator("main > .alert")).toContainText("starts about now");
    await unfold(page, "More options");
    await unfold(page, "Dependencies");
    await field(page, "Hold until I release it").check();
    await button(page, "Check").click();
    await expect(page.locator("main > .alert")).toContainText("start unknown");
    expect(await countJobs(user)).toBe(0);

    const key = await page.locator("[name=key]").inputValue();
    const { id } = await submit(page, user);
    const resend = (script) =>
      page.request.post("/submit", {
        headers: { "sec-fetch-site": "same-origin" },
        multipart: { key, script, image: IMAGE, cpu: "0.1", hold: "on", action: "submit" },
      });
    expect((await resend("true")).url()).toMatch(new RegExp(`/jobs/${id}$`));
    expect(await (await resend("false")).text()).toContain("has submitted another job already");
    expect(await countJobs(user)).toBe(1);
  });

  test("a line that would change the job is refused @short", async ({ page, user }) => {
    await page.goto("/submit");
    await fill(page, { Image: IMAGE, Script: "#SBATCH --array=1-3\ntrue", CPUs: "0.1" });
    await button(page, "Submit").click();
    await expect(page.locator("main > .alert")).toContainText("would differ without --array=1-3");
    expect(await countJobs(user)).toBe(0);
    await fill(page, { Script: "#SBATCH --mem=1G\ntrue" });
    await submit(page, user);
    await expect(page.locator("main > .alert.good")).toContainText("Slurm options are ignored");
  });
});

test("a field that cannot be read does not empty the others", async ({ page, user }) => {
  await page.goto("/submit");
  const typed = { Script: "echo hello", CPUs: "0.1", Memory: "70M" };
  await fill(page, typed);
  await field(page, "Name").evaluate((input) => (input.value = "a\0"));
  await button(page, "Submit").click();
  await expect(page.locator(".form-error")).toContainText("not a text");
  for (const [label, value] of Object.entries(typed)) {
    await expect(field(page, label)).toHaveValue(value);
  }
  expect(await countJobs(user)).toBe(0);
});

test("a new user is led to an example that runs", async ({ page, user }) => {
  await page.goto("/");
  await page.getByRole("link", { name: "Run an example" }).click();
  await fill(page, { Image: IMAGE });
  await submit(page, user);
  await expect(page.getByLabel("End of stdout")).toHaveText("Hello from the cluster");
  await user.api("POST", "/jobs", { image: "misspelt:1", argv: ["true"], hold: true });
  await page.goto("/submit");
  await expect(page.locator("#image-values option")).toHaveAttribute("value", IMAGE);
});

test("a double click submits one job", async ({ page, user }) => {
  await page.goto("/submit");
  await fill(page, { Image: IMAGE, Script: "echo hello", CPUs: "0.1" });
  await button(page, "Submit").dblclick();
  await page.waitForURL(/\/jobs\/\d+/);
  expect(await user.goctl("logs", "-f", "last")).toBe("hello");
  expect(await countJobs(user)).toBe(1);
});

test("a copy opens short, names what is folded, and has Submit in view @short", async ({ page, user }) => {
  const id = await user.submit("true", "--hold", "--env", "DEPTH=30", "--tag", "rna");
  await page.setViewportSize({ width: 375, height: 700 });
  await page.goto(`/submit?from=${id}`);
  await expect(page.locator("#verdict")).not.toBeEmpty();
  await expect(button(page, "Submit")).toBeInViewport({ ratio: 1 });
  await expect(page.locator("form.submit details[open]")).toHaveCount(0);
  await expect(field(page, "Variables")).toBeHidden();
  const more = page.locator("summary", { hasText: "More options" });
  await expect(more).toContainText("Variables: DEPTH=30 · Tags: rna");
  await checkPage(page);

  await more.click();
  await unfold(page, "Retries and stopping");
  await fill(page, { Retries: "often" });
  await expect(page.locator(".field-error")).toBeVisible();
  await expect(more).toHaveText("More options");
  await fill(page, { Retries: "" });
  expect((await submit(page, user)).spec).toEqual((await user.api("GET", `/jobs/${id}`)).spec);
});
