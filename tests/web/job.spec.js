// The page of a job: its overview, actions, and the tabs that need no files of the job.

import { readFileSync } from "node:fs";
import { Cluster, IMAGE } from "./support/cluster.js";
import { ATTACK, checkPage, expect, logIn, test, uniqueName } from "./support/test.js";

const state = (page) => page.locator("#status .badge");
const card = (page, name) => page.locator(".card", { has: page.locator(`h2:text-is("${name}")`) });
const events = (page) => page.getByRole("table", { name: "Events" }).locator("tbody tr");

function openTab(page, name) {
  return page.getByRole("navigation", { name: "Job" }).getByRole("link", { name }).click();
}

async function openDialog(page, name) {
  await page.locator("#actions").getByRole("button", { name, exact: true }).click();
  return page.getByRole("dialog");
}

/** Presses a button, and waits for the page to which its form leads. */
async function press(page, name) {
  const loaded = page.waitForEvent("load");
  await page.getByRole("button", { name, exact: true }).click();
  await loaded;
}

test("a waiting job says why, and is changed", async ({ page, user, cluster }) => {
  const queue = uniqueName("queue");
  await cluster.admin.goctl("admin", "queue", "set", queue);
  const options = ["--name", ATTACK, "--env", `X=${ATTACK}`, "--begin", "+2h", "--time", "1h"];
  const id = await user.submit(`echo ${ATTACK}`, ...options);
  const job = () => user.api("GET", `/jobs/${id}`);
  await page.goto(`/jobs/${id}`);
  await expect(page.locator("h1")).toHaveText(`Job ${id} · ${ATTACK}`);
  await expect(card(page, "Why it waits")).toContainText("Expected start");
  await checkPage(page);

  await press(page, "Hold");
  expect((await job()).state).toBe("held");
  await press(page, "Release");
  expect((await job()).state).toBe("pending");
  await cluster.admin.goctl("update", `${id}`, "--time", "90m");
  await expect(card(page, "Details")).toContainText("1h30m");

  // The owner may no longer set the time limit, so the form must not send it.
  let dialog = await openDialog(page, "Edit");
  await expect(dialog.getByLabel("Time limit")).toHaveValue("1h30m");
  await dialog.getByLabel("Nice").fill(ATTACK);
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog.getByRole("alert")).toContainText(ATTACK);
  await checkPage(page);
  await dialog.getByLabel("Nice").fill("7");
  await dialog.getByLabel("Tags").fill(`trial, ${ATTACK}`);
  await dialog.getByLabel("Queue").selectOption(queue);
  await press(page, "Save");
  const spec = { nice: 7, tags: ["trial", ATTACK], time_limit_seconds: 5400, queue };
  expect((await job()).spec).toMatchObject(spec);
  await expect(card(page, "Details")).toContainText(ATTACK);

  dialog = await openDialog(page, "Cancel");
  await dialog.getByLabel("Reason").fill(ATTACK);
  await press(page, "Cancel job");
  expect((await job()).state).toBe("cancelled");
  await expect(page.locator("#outcome")).toContainText(`Cancelled by ${user.name}: ${ATTACK}`);
  await cluster.admin.api("DELETE", `/queues/${queue}`);

  await openTab(page, "Events");
  await expect(events(page)).toContainText([
    `submitted${user.name}`,
    `held${user.name}`,
    `released${user.name}`,
    "time limit 5400 sadmin",
    `nice 7, queue ${queue}, tags replaced${user.name}`,
    `request to cancel: ${ATTACK}${user.name}`,
    "the job was cancelled",
  ]);
  await expect(page.getByText("taken from its record")).toHaveCount(0);
  await checkPage(page);
  const { submitted_at: since, finished_at: until } = await job();
  const range = ["--job", `${id}`, "--since", since, "--until", until, "-o", "json"];
  const types = JSON.parse(await user.goctl("events", ...range)).map((event) => event.type);
  expect(types).toEqual(["job.submitted", ...Array(4).fill("job.updated")]);

  await openTab(page, "Specification");
  await expect(card(page, "Settings")).toContainText("<script>alert(2)</script>");
  await checkPage(page);
  const download = page.waitForEvent("download");
  await page.getByRole("link", { name: "Download job file" }).click();
  const file = readFileSync(await (await download).path(), "utf8");
  expect(file).toContain(`queue: ${queue}`);
});

test("a running job shows its usage, and is controlled", async ({ page, user, browser }) => {
  const script = `echo "42% $X" > $GO_PROGRESS; sleep 600`;
  const options = ["--env", `X=${ATTACK}`, "--time", "1h", "--grace", "1s"];
  const id = await user.submit(script, "--hold", "--mem", "64M", ...options);
  const job = () => user.api("GET", `/jobs/${id}`);
  await page.goto(`/jobs/${id}/usage`);
  await expect(page.getByText("The charts appear")).toBeVisible();
  await user.goctl("release", `${id}`);
  await expect(page.locator("#status")).toContainText(`42% done${ATTACK}`);
  const memory = page.locator("#charts figure", { hasText: "Memory" });
  await expect(memory).toContainText("limit 64M");
  const time = memory.getByText(/^at /);
  await expect(time).not.toHaveText(await time.textContent());
  await expect(page.getByRole("row", { name: "Memory" })).toContainText("64M");
  await checkPage(page);

  const plain = await browser.newContext({ javaScriptEnabled: false });
  await logIn(plain, user);
  const reader = await plain.newPage();
  await reader.goto(page.url());
  await expect(reader.getByRole("img", { name: "Memory, 0 to 64M" })).toBeVisible();
  await openDialog(reader, "Extend");
  await press(reader, "Add time");
  expect((await job()).time_limit_seconds).toBe(7200);
  await plain.close();

  await openTab(page, "Overview");
  await expect(card(page, "Connect")).toContainText(new RegExp(`ssh -p \\d+ ${id}@`));
  await checkPage(page);
  await press(page, "Suspend");
  await expect(state(page)).toHaveText("suspended");
  await press(page, "Resume");
  await expect(state(page)).toHaveText("running");
  await openDialog(page, "Requeue");
  await press(page, "Stop and requeue");
  await expect(card(page, "Attempts").locator(".badge")).toHaveText(["running", "requeued"]);
  await checkPage(page);
  await openTab(page, "Events");
  await expect(events(page)).toContainText([`to requeue${user.name}`, "attempt 2 started"]);
});

test("a finished job shows its cause, result and summary, and runs again", async ({ page, user }) => {
  const summary = [
    "# Reads",
    "| sample | mapped |\n|:-|-:|\n| a | **97%** |",
    "[paper](https://example.org/a) [evil](javascript:alert(3)) ![plot](https://example.org/p)",
    ATTACK,
  ].join("\n\n");
  const result = JSON.stringify({ auc: 0.93, [ATTACK]: ATTACK });
  const script = `echo "$S" > $GO_SUMMARY; echo "$R" > $GO_RESULT; sleep 3`;
  const variables = ["--env", `S=${summary}`, "--env", `R=${result}`];
  const id = await user.submit(script, ...variables, "--time", "1s", "--grace", "1s");
  await page.goto(`/jobs/${id}`);
  await expect(page.locator("#outcome")).toContainText("It exceeded its time limit");
  await expect(page.locator("#outcome")).toContainText("--time 2s");
  await expect(page.locator(".timeline strong")).toHaveCount(4);
  await expect(card(page, "Result")).toContainText(ATTACK + ATTACK);
  const markdown = card(page, "Summary");
  await expect(markdown.locator("td strong")).toHaveText("97%");
  await expect(markdown.locator("a, img")).toHaveText(["paper"]);
  await expect(markdown).toContainText(ATTACK);
  await checkPage(page);
  const copy = page.getByRole("link", { name: "Copy to new job" });
  await expect(copy).toHaveAttribute("href", `/submit?from=${id}`);

  const dialog = await openDialog(page, "Rerun");
  await dialog.getByLabel("Time limit").fill("5m");
  await press(page, "Submit");
  const again = await user.api("GET", new URL(page.url()).pathname);
  expect(again.id).toBeGreaterThan(id);
  expect(again.spec).toMatchObject({ time_limit_seconds: 300, env: { R: result } });
});

test("a rerun goes on from the checkpoint on request", async ({ page, user }) => {
  const id = await user.submit("[ -e state ] || { touch state; exit 1; }", "--checkpoint", "state");
  await page.goto(`/jobs/${id}`);
  await expect(state(page)).toHaveText("failed");
  await expect(card(page, "Details")).toContainText(`${id}_0#1: failed`);
  const dialog = await openDialog(page, "Rerun");
  await dialog.getByLabel("Start from").selectOption("The checkpoint");
  await press(page, "Submit");
  await expect(state(page)).toHaveText("succeeded");
  await page.getByRole("link", { name: "Copy to new job" }).click();
  await expect(page.locator("[name=checkpoint]")).toHaveValue("state");
});

test("tasks are a grid, and failed ones run again", async ({ page, user }) => {
  const request = { image: IMAGE, cpu: 0.1, memory_bytes: 1 << 26, entries: ["a", ATTACK, "c"] };
  const argv = ["sh", "-c", 'test "${#GO_ENTRY}" = 1'];
  const { id } = await user.api("POST", "/jobs", { ...request, argv });
  await page.goto(`/jobs/${id}/tasks`);
  await expect(state(page)).toHaveText("failed");
  await checkPage(page);
  await page.getByRole("link", { name: "Task 1: failed" }).click();
  await expect(page.locator("#outcome")).toContainText("It failed: exit code 1");
  await expect(card(page, "Details")).toContainText(ATTACK);
  await openTab(page, "Events");
  await expect(events(page)).toContainText(["submitted", "assigned", "attempt 1 failed"]);
  await expect(events(page).filter({ hasText: "succeeded" })).toHaveCount(0);
  await page.getByRole("link", { name: "Copy to new job" }).click();
  await expect(page.locator("[name=only-tasks]")).toHaveValue("1");

  for (const [path, tasks] of [[`${id}_2`, "2"], [`${id}`, "1"]]) {
    await page.goto(`/jobs/${path}`);
    await openDialog(page, "Rerun");
    await press(page, "Submit");
    expect((await user.api("GET", new URL(page.url()).pathname)).spec.only_tasks).toBe(tasks);
  }
});

test("a failure is compared with the last success", async ({ page, user }) => {
  const run = (value) => user.submit('[ "$X" = a ]', "-e", `X=${value}`, "--mem", "auto:512M");
  const success = await run("a");
  await user.goctl("wait", success);
  await page.goto(`/jobs/${await run("<i>b")}`);
  await expect(card(page, "What may explain it")).toContainText('X was "a", is "<i>b"');
  await expect(card(page, "Details")).toContainText(`similar jobs, last job ${success}`);
  await checkPage(page);
  await page.getByRole("link", { name: "Copy to new job" }).click();
  await expect(page.locator("[name=mem]")).toHaveValue("auto:512M");
});

test("the first screen of a failure has its cause, also on a phone", async ({ page, user }) => {
  const script = `case $GO_ENTRY in
    l*) seq 5000 >&2; printf '\\033[31m%s\\n' "$X" >&2; exit 3;;
    skin) echo no reads; exit 4;;
  esac`;
  const entries = ["liver", "bone", "lung", "skin"];
  const request = { image: IMAGE, cpu: 0.1, script, entries, env: { X: ATTACK } };
  const { id } = await user.api("POST", "/jobs", request);
  await page.setViewportSize({ width: 390, height: 700 });
  await page.goto(`/jobs/${id}`);
  await expect(page.locator("#outcome")).toHaveText("3 of 4 tasks failed");
  const cells = card(page, "Failed tasks").locator("td");
  await expect(cells).toHaveText([
    "2 failed", "3", "liver, lung", ATTACK,
    "1 failed", "4", "skin", "no reads",
  ]);
  await expect(cells.last()).toBeInViewport({ ratio: 1 });
  await checkPage(page);

  await page.getByRole("link", { name: "List all failed tasks" }).click();
  const rows = page.getByRole("table", { name: "List of tasks" }).locator("tbody tr");
  await expect(rows).toHaveText([/liver.*alert/, /lung.*alert/, /skin.*no reads/]);
  await page.getByRole("link", { name: `${id}_2` }).click();
  await expect(page.locator("h1")).toContainText("lung");
  await expect(page.getByLabel("End of stderr")).toContainText(`4999 5000 ${ATTACK}`);
  await expect(page.getByLabel("End of stderr")).toBeInViewport({ ratio: 1 });
  await checkPage(page);
});

test("a running job opens with its command, usage and output", async ({ page, user }) => {
  const script = "for n in $(seq 600); do echo step $n; sleep 1; done";
  const id = await user.submit(script, "--mem", "64M", "--grace", "1s");
  await page.goto("/");
  await page.getByRole("list", { name: "Running" }).getByRole("link", { name: `${id}` }).click();
  await expect(card(page, "Command")).toContainText(script);
  await expect(card(page, "In use")).toContainText("of 64M");
  const output = page.getByLabel("End of stdout");
  // The first updates come from the start of the event stream.
  for (let update = 0; update < 3; update++) {
    await expect(output).not.toHaveText(await output.textContent());
  }
  await expect(output).toBeInViewport({ ratio: 1 });
});

test("a million tasks fit on a page, and one is cancelled", async ({ page, user }) => {
  const id = await user.submit("true", "--array", "0-999999", "--hold");
  const response = await page.goto(`/jobs/${id}/tasks`);
  expect((await response.request().sizes()).responseBodySize).toBeLessThan(50_000);
  const listed = page.getByRole("table", { name: "List of tasks" }).locator("tbody").getByRole("link");
  await page.getByRole("link", { name: "Next page" }).click();
  await expect(listed.first()).toHaveText(`${id}_100`);
  await expect(listed).toHaveCount(100);
  await page.getByTitle("Tasks 777000 to 777999: 1000 held").click();
  await expect(listed.first()).toHaveText(`${id}_777000`);
  await page.getByTitle("Task 777123: held").click();
  await openDialog(page, "Cancel");
  await press(page, "Cancel task");
  await page.getByRole("link", { name: "All tasks" }).click();
  await expect(page.getByTitle("Tasks 777000 to 777999: 999 held, 1 cancelled")).toBeVisible();
  await page.getByRole("link", { name: "777123", exact: true }).click();
  await expect(page.locator(".task-grid a")).toHaveText(["777123"]);
});

test("many events have pages", async ({ page, user }) => {
  const id = await user.submit("true", "--hold");
  const update = (nice) => user.api("POST", "/jobs:update", { ids: [id], nice });
  for (let round = 0; round < 25; round++) await Promise.all(Array(8).fill(1).map(update));
  await update(2);
  await page.goto(`/jobs/${id}/events`);
  await expect(events(page)).toHaveCount(200);
  await page.getByRole("link", { name: "Later events" }).click();
  await expect(events(page)).toHaveText([/nice 1/, /nice 2/]);
});

test("dependencies are a live graph", async ({ page, user }) => {
  const first = await user.submit("true", "--hold", "--name", ATTACK);
  const after = (name, condition) => user.submit("true", "--name", name, "-d", condition);
  const align = await after("align", `afterok:${first}`);
  await after("quality", `afterok:${first}`);
  const report = await after("report", `afterok:${first}:${align}`);
  await page.goto(`/jobs/${align}/dependencies`);
  await expect(page.locator(".graph title")).toHaveText([
    `${first} ${ATTACK}`,
    `${align} align`,
    `${report} report`,
  ]);
  await expect(page.locator(".conditions")).toHaveText(`Job ${first} must succeed: not yet.`);
  await checkPage(page);
  await user.goctl("cancel", `${first}`);
  const failed = "dependency failed";
  await expect(page.locator(".graph .state")).toHaveText(["cancelled", failed, failed]);
  await expect(page.locator(".conditions .badge")).toHaveText("no longer possible");
});

test("the graph of a task has the state of its array", async ({ page, user }) => {
  const array = await user.submit("true", "--hold", "--array", "0-1");
  await user.submit("true", "-d", `afterany:${array}`);
  await user.goctl("cancel", `${array}_0`);
  await page.goto(`/jobs/${array}_0/dependencies`);
  await expect(page.locator(".graph .state")).toHaveText(["held", "pending"]);
});

test("others see only shared jobs", async ({ page, user, cluster, expectedErrors }) => {
  const [owner, project] = [await cluster.createUser(uniqueName("owner")), uniqueName("lab")];
  const members = [owner.name, user.name];
  await cluster.admin.api("PUT", `/projects/${project}`, { members, jobs_shared: true });
  const shared = await owner.submit("true", "--hold", "--project", project);
  await page.goto(`/jobs/${shared}`);
  await expect(page.locator("#actions").getByRole("button")).toHaveCount(0);
  await owner.goctl("cancel", `${shared}`);
  await openTab(page, "Events");
  await expect(page.getByText("taken from its record")).toBeVisible();
  await expect(events(page)).toContainText(["submitted", `cancel${owner.name}`, "was cancelled"]);

  const hidden = await owner.submit("true", "--hold");
  expectedErrors.push(/404/);
  expect((await page.goto(`/jobs/${hidden}`)).status()).toBe(404);
  await owner.goctl("cancel", `${hidden}`);
});

test("an operator marks a job on a lost node as lost", async ({ page, context }) => {
  const cluster = await Cluster.start("--lease-ms", "3000");
  const [{ pid }] = cluster.info.workers;
  try {
    const operator = await cluster.createUser("operator", { role: "operator" });
    const id = await operator.submit("sleep 600", "--grace", "1s");
    await logIn(context, operator);
    await page.goto(`${cluster.url}/jobs/${id}`);
    await expect(state(page)).toHaveText("running");
    process.kill(pid, "SIGSTOP");
    await openDialog(page, "Mark lost");
    await press(page, "Mark as lost");
    expect((await operator.api("GET", `/jobs/${id}`)).state).toBe("node_failed");
    await expect(page.locator("#outcome")).toContainText("marked as lost by operator");
  } finally {
    process.kill(pid, "SIGCONT");
    await page.close();
    await cluster.stop();
  }
});
