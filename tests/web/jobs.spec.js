// The overview, the list of jobs, and actions on many jobs.

import { readFileSync } from "node:fs";
import { IMAGE } from "./support/cluster.js";
import { ATTACK, checkPage, expect, logIn, test, uniqueName } from "./support/test.js";

const HELD = { image: IMAGE, argv: ["true"], cpu: 0.1, hold: true };

/** Submits jobs that are held, unless their fields say otherwise. Returns their IDs. */
async function submit(user, ...jobs) {
  const body = { jobs: jobs.map((job) => ({ ...HELD, ...job })) };
  const { first } = await user.api("POST", "/jobs:batch", body);
  return jobs.map((_, index) => first + index);
}

const rows = (page) => page.locator("#jobs tbody tr");
const stateLink = (page, name) => page.getByLabel("States").getByRole("link", { name });
const button = (page, name) => page.getByRole("button", { name, exact: true });

function expectState(user, id, state) {
  return expect.poll(async () => (await user.api("GET", `/jobs/${id}`)).state).toBe(state);
}

/** Selects jobs in the list, and chooses an action. */
async function choose(page, action, ids) {
  await page.goto("/jobs");
  for (const id of ids) await page.getByLabel(`Select job ${id}`, { exact: true }).check();
  await button(page, action).click();
}

async function confirm(page, summary) {
  await page.getByRole("button", { name: / jobs?$/ }).click();
  await expect(page.getByRole("status")).toHaveText(summary);
}

test("the overview shows jobs, failures, quotas and reasons, live @short", async ({
  page, user, cluster,
}) => {
  await cluster.admin.api("PUT", `/users/${user.name}/quota`, { cpu: 8 });
  await page.goto("/");
  await expect(page.getByText("None of your jobs waits.")).toBeVisible();
  await expect(page.getByText("0 of 8", { exact: true })).toBeVisible();

  const fails = { name: ATTACK, argv: ["sh", "-c", "exit 3"], hold: false };
  const [failed] = await submit(user, fails, {}, {});
  await expect(page.getByLabel("Recent failures")).toContainText(`${failed} ${ATTACK}`);
  await expect(page.getByLabel("Recent failures")).toContainText("failed: exit code 3");
  await expect(stateLink(page, "unsuccessful")).toHaveText("unsuccessful 1");
  await expect(page.getByRole("img", { name: /Finished per hour: highest/ })).toBeVisible();
  await expect(page.getByLabel("Waiting jobs")).toHaveText(/2 jobs in queue default.*ago.*held/);
  await checkPage(page);
  expect(await user.goctl("overview")).toMatch(new RegExp(`2 +${user.name} +default`));
  await stateLink(page, "held").click();
  await expect(rows(page)).toHaveCount(2);
});

test("the list says which jobs cannot start, also on a phone", async ({ page, user }) => {
  const [never] = await submit(user, { hold: false, constraints: ["never"] });
  await submit(user, { hold: false, dependency: `afterok:${never}` });
  await page.setViewportSize({ width: 390, height: 700 });
  await page.goto("/jobs");
  await expect(rows(page).locator(".badge")).toHaveText(["pending", "pending, cannot start"]);
  await expect(page.getByText(`depends on job ${never}`)).toBeInViewport({ ratio: 1 });
});

test("filters, columns, groups and pages are in the address", async ({ page, user }) => {
  const samples = Array.from({ length: 60 }, (_, at) => ({ name: `sample-${at}`, tags: ["rna"] }));
  const [attack] = await submit(user, { name: ATTACK }, ...samples);
  await user.api("POST", "/jobs:cancel", { ids: [attack], reason: ATTACK });
  await page.goto("/jobs?since=-1h");
  await expect(rows(page)).toHaveCount(50);
  await expect(stateLink(page, "held")).toHaveText("held 60");
  await page.getByRole("link", { name: "Next page" }).click();
  await expect(rows(page)).toHaveCount(11);
  await expect(rows(page).last().getByText(ATTACK, { exact: true })).toHaveCount(2);
  await checkPage(page);

  await page.goto("/jobs");
  await page.getByLabel("Name contains").fill("sample-1");
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL("/jobs?name=sample-1");
  await expect(rows(page)).toHaveCount(11);
  await expect(page.locator(".commands code")).toHaveText("goctl ps --all --name sample-1");
  await page.getByText("More filters and columns").click();
  await page.getByLabel("Tags").check();
  await page.getByLabel("Memory").uncheck();
  await button(page, "Show").click();
  await expect(rows(page).first()).toContainText("rna");
  await expect(page.getByRole("columnheader", { name: "Memory" })).toHaveCount(0);

  await page.goto("/jobs");
  await page.getByLabel("Group by").selectOption("name");
  await button(page, "Show").click();
  await expect(rows(page)).toHaveCount(61);
  await rows(page).filter({ hasText: ATTACK }).getByRole("link").first().click();
  await expect(page.getByLabel("Name contains")).toHaveValue(ATTACK);
  await expect(rows(page)).toHaveCount(1);
  await page.goto("/jobs?group=queue");
  await expect(rows(page).locator("> *")).toHaveText(["default", "61", "60", "1"]);
  await checkPage(page);
  expect(await user.goctl("ps", "-a", "--count-by", "tag")).toMatch(/rna +60 +60 held/);
});

test("each filter is applied, and invalid ones are explained", async ({ page, user }) => {
  const script = `echo '{"auc":0.95}' > $GO_RESULT`;
  const [good] = await submit(user, { argv: ["sh", "-c", script], hold: false }, { tags: ["a"] });
  await expectState(user, good, "succeeded");
  for (const [query, count] of Object.entries({
    [`user=${user.name}&project=default&queue=default&image=${IMAGE}`]: 2,
    "state=active": 1,
    "state=held,succeeded": 2,
    "tag=a": 1,
    "queue=other": 0,
    "image=other": 0,
    "node=worker-1": 0,
    "until=-1h": 0,
    "where=result.auc>0.9": 1,
    "where=result.auc>0.99": 0,
  })) {
    const html = await (await page.request.get(`/jobs?${query}`)).text();
    expect([html.split('<tr id="job-').length - 1, html.includes("alert bad")], query)
      .toEqual([count, false]);
  }
  const names = ["state", "user", "project", "queue", "image", "tag", "node", "since", "where"];
  for (const name of [...names, "until", "columns", "cursor"]) {
    const response = await page.request.get(`/jobs?${name}=${encodeURIComponent(ATTACK)}`);
    expect(await response.text(), name).not.toContain("<img src=x");
  }
  await page.goto(`/jobs?since=${encodeURIComponent(ATTACK)}`);
  await expect(page.getByRole("alert")).toContainText(`${ATTACK} is not a time`);
  await page.goto("/jobs?all_users=true");
  await expect(page.getByRole("alert")).toContainText("only operators");
});

test("rows are live, and a selection stays with its job", async ({ page, user }) => {
  const [first, second] = await submit(user, {}, {});
  await page.goto("/jobs");
  await expect(button(page, "Cancel")).toBeDisabled();
  await page.getByLabel(`Select job ${second}`).check();
  await submit(user, {});
  await user.api("POST", "/jobs:cancel", { ids: [first] });
  await expect(rows(page)).toHaveText([/held/, /held/, /cancelled/]);
  await expect(page.locator("#jobs :checked")).toHaveValue(String(second));

  await page.getByLabel("This page").check();
  await button(page, "Cancel").click();
  await page.getByLabel("Reason").fill(ATTACK);
  await checkPage(page);
  await confirm(page, "2 jobs cancelled, 1 unchanged.");
  await expect(page.locator("tbody tr").first()).toHaveText(/unchanged: it has already finished/);
  await checkPage(page);
  expect((await user.api("GET", `/jobs/${second}`)).cancel.reason).toBe(ATTACK);
});

test("selected jobs are changed", async ({ page, user }) => {
  const sleeps = { argv: ["sleep", "600"], hold: false, grace_period_seconds: 1 };
  const [running, waiting] = await submit(user, sleeps, { begin_at: "2099-01-01T00:00:00Z" });
  const read = (id) => user.api("GET", `/jobs/${id}`);
  await choose(page, "Release", [waiting]);
  await confirm(page, "1 job released.");
  await expectState(user, waiting, "pending");
  await expectState(user, running, "running");
  await choose(page, "Hold", [running, waiting]);
  await confirm(page, "1 job held, 1 unchanged.");
  await expectState(user, waiting, "held");

  await choose(page, "Reprioritize", [waiting]);
  await page.getByLabel("Nice value").fill("-1");
  await button(page, "Reprioritize 1 job").click();
  await expect(page.getByRole("alert")).toContainText("must be 0 to 10000");
  await page.getByLabel("Nice value").fill("7");
  await confirm(page, "1 job changed.");
  expect((await read(waiting)).spec.nice).toBe(7);

  await choose(page, "Suspend", [running]);
  await confirm(page, "1 job suspended.");
  await expectState(user, running, "suspended");
  await choose(page, "Resume", [running]);
  await confirm(page, "1 job resumed.");
  await expectState(user, running, "running");
  await choose(page, "Requeue", [running]);
  await confirm(page, "1 job requeued.");
  await expect.poll(async () => (await read(running)).attempts[0].state).toBe("requeued");
});

test("only finished jobs of the user run again", async ({ page, user, cluster, context }) => {
  const name = uniqueName("rerun");
  const [cancelled, held] = await submit(user, { name }, {});
  await user.api("POST", "/jobs:cancel", { ids: [cancelled] });
  await choose(page, "Rerun", [cancelled, held]);
  await confirm(page, "1 job submitted again, 1 unchanged.");
  const { items } = await user.api("GET", `/jobs?include_finished=true&name=${name}`);
  const id = Math.max(...items.map((job) => job.id));
  await expect(page.locator("tbody tr").last()).toContainText(`submitted again as job ${id}`);

  await logIn(context, cluster.admin);
  await page.goto(`/jobs?all_users=true&name=${name}&state=cancelled`);
  await expect(rows(page)).toContainText(user.name);
  await page.getByLabel("This page").check();
  await button(page, "Rerun").click();
  await confirm(page, "0 jobs submitted again, 1 unchanged.");
});

test.describe("without JavaScript", () => {
  test.use({ javaScriptEnabled: false });

  test("all jobs that match are exported and cancelled", async ({ page, user }) => {
    const many = Array(1_010).fill({ name: "=1+1", tags: ["many"] });
    const [other] = await submit(user, {}, ...many);
    await page.goto("/jobs?tag=many");
    const download = page.waitForEvent("download");
    await page.getByRole("link", { name: "Export CSV" }).click();
    const lines = readFileSync(await (await download).path(), "utf8").trim().split("\n");
    expect(lines).toHaveLength(1_011);
    expect(lines.at(-1)).toMatch(new RegExp(`^${other + 1},'=1\\+1,held,`));

    await page.getByLabel("All that match").check();
    await button(page, "Cancel").click();
    const [later] = await submit(user, many[0]);
    await confirm(page, "1,010 jobs cancelled.");
    const { items } = await user.api("GET", "/jobs");
    expect(items.map((job) => job.id)).toEqual([later, other]);
  });
});
