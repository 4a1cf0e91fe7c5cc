// Nodes, queues, projects, fair share, usage, heads and the policy. These tests change the whole
// cluster, so they have one of their own.

import { readFileSync } from "node:fs";
import { Cluster } from "./support/cluster.js";
import { ATTACK, checkPage, expect, logIn, test as base } from "./support/test.js";

const test = base.extend({
  cluster: [
    async ({}, use) => {
      const cluster = await Cluster.start("--heads", "3", "--workers", "2");
      await use(cluster);
      await cluster.stop();
    },
    { scope: "worker", timeout: 180_000 },
  ],
});

const button = (parent, name) => parent.getByRole("button", { name, exact: true });
const link = (parent, name) => parent.getByRole("link", { name, exact: true });
const row = (page, text) => page.getByRole("row").filter({ hasText: text });

/** Sets the fields of a form by their labels. */
async function fill(form, values) {
  for (const [label, value] of Object.entries(values)) {
    const field = form.getByLabel(label, { exact: true });
    await (typeof value === "boolean" ? field.setChecked(value) : field.fill(value));
  }
}

/** Opens a dialog, fills it, and sends it with its button `submit`. */
async function send(page, opener, values, submit) {
  await opener.click();
  await fill(page.getByRole("dialog"), values);
  await button(page.getByRole("dialog"), submit).click();
}

function expectNotice(page, text) {
  return expect(page.getByRole("status")).toContainText(text);
}

async function save(page, values) {
  await fill(page, values);
  await Promise.all([page.waitForEvent("load"), button(page, "Save").click()]);
  await expectNotice(page, "Saved");
}

test("a node shows its jobs, and is labelled, drained and undrained", async ({ page, admin }) => {
  const job = await admin.submit("sleep 600", "--name", ATTACK, "--cpus", "4");
  await expect.poll(async () => (await admin.api("GET", `/jobs/${job}`)).state).toBe("running");
  const { node } = await admin.api("GET", `/jobs/${job}`);
  await page.goto("/nodes");
  await expect(row(page, node)).toContainText("4 of 16");
  await link(page, node).click();
  await expect(row(page, ATTACK)).toContainText(admin.name);

  await send(page, button(page, "Label"), { Labels: "rack=r1, ssd" }, "Set labels");
  await button(page, "Remove label ssd").click();
  await expect(link(page, "ssd")).toHaveCount(0);
  await send(page, button(page, "Drain"), { Reason: ATTACK, Deadline: "2020-01-01" }, "Drain node");
  await expect(page.getByRole("alert")).toContainText("Deadline: is in the past");
  await fill(page, { Deadline: "2h" });
  await button(page, "Drain node").click();
  await expect(page.getByText(`no new jobs: ${ATTACK}`)).toBeVisible();
  await checkPage(page);
  const drained = await admin.api("GET", `/nodes/${node}`);
  expect([drained.labels, drained.drain_reason]).toEqual([{ rack: "r1" }, ATTACK]);
  expect((Date.parse(drained.drain_deadline) - Date.now()) / 3600e3).toBeCloseTo(2, 0);
  await Promise.all([
    page.waitForEvent("load"),
    send(page, button(page, "Drain"), {}, "Drain node"),
  ]);
  const again = await admin.api("GET", `/nodes/${node}`);
  const second = (time) => Math.floor(Date.parse(time) / 1000);
  expect(again.drain_reason).toBe(ATTACK);
  expect(second(again.drain_deadline)).toBe(second(drained.drain_deadline));

  await link(page, "rack=r1").click();
  await expect(page.locator("tbody tr")).toHaveText([/drained/]);
  await expect(row(page, node)).toContainText(ATTACK);
  await checkPage(page);
  await link(page, "Map").click();
  await expect(page.locator(".node-map a")).toHaveText([`${node}drained25%`]);
  await checkPage(page);
  await admin.goctl("cancel", String(job));
  await expect(page.locator(".node-map a")).toHaveText([`${node}drained0%`]);
  await page.locator(".node-map a").click();
  await button(page, "Undrain").click();
  await expectNotice(page, "Undrained");
  expect((await admin.api("GET", `/nodes/${node}`)).schedulable).toBe(true);
});

test("a reservation is created, changed and removed", async ({ page, admin }) => {
  await page.goto("/nodes?view=reservations");
  const values = { Name: "repair", Description: ATTACK, Start: "+1d", End: "+2d" };
  await send(page, button(page, "New reservation"), { ...values, "All nodes": true }, "Create");
  await expect(row(page, ATTACK)).toContainText("maintenance");
  await checkPage(page);
  const before = await admin.api("GET", "/reservations/repair");
  await link(page, "Edit reservation repair").click();
  await save(page, { Users: admin.name });
  const after = await admin.api("GET", "/reservations/repair");
  expect(after).toMatchObject({ ends_at: before.ends_at, access: { users: [admin.name] } });
  await link(page, "Edit reservation repair").click();
  await send(page, button(page, "Remove"), {}, "Remove reservation");
  await expectNotice(page, "Removed");
  expect((await admin.api("GET", "/reservations")).items).toEqual([]);
});

test("a queue is created, shows its load, and is changed and removed @short", async ({ page, admin }) => {
  await page.goto("/queues");
  const values = { Name: "default", Description: ATTACK, "Longest time": "90m", Stopped: true };
  await send(page, button(page, "New queue"), values, "Create");
  await expect(page.getByRole("alert")).toContainText("default already exists");
  await checkPage(page);
  await fill(page.getByRole("dialog"), { Name: "short", Memory: "1.4G" });
  await button(page, "Create").click();
  const card = page.getByRole("region", { name: "Queue short" });
  await expect(card).toContainText(ATTACK);
  const job = await admin.submit("true", "--queue", "short");
  await expect(card).toContainText("0 running, 1 pending");
  await checkPage(page);
  await admin.goctl("cancel", String(job));

  const { spec } = await admin.api("GET", "/queues/short");
  expect(spec).toMatchObject({ max_time_limit_seconds: 5400, access: { everyone: true } });
  await link(page, "Edit queue short").click();
  await checkPage(page);
  await fill(page, { Stopped: false, Users: admin.name });
  await button(page, "Save").click();
  await expect(page.getByRole("alert")).toContainText("no effect while Everyone is checked");
  await save(page, { Everyone: false });
  const access = { everyone: false, users: [admin.name] };
  const changed = await admin.api("GET", "/queues/short");
  expect(changed.spec).toEqual({ ...spec, stopped: false, access });
  await link(page, "Edit queue short").click();
  await send(page, button(page, "Remove"), {}, "Remove queue");
  await expectNotice(page, "Removed");
  await expect(admin.api("GET", "/queues/short")).rejects.toThrow("NOT_FOUND");
});

test("a project has members, a quota, a share and usage", async ({
  page, admin, cluster, context,
}) => {
  const [ada, bob] = [await cluster.createUser("ada"), await cluster.createUser("bob")];
  const project = () => admin.api("GET", "/projects/lab");
  const hours = async () => (await admin.api("GET", "/projects/lab/quota")).used.core_hours;
  await page.goto("/projects");
  const values = { Name: "lab", Description: ATTACK, "Core-hours": "400" };
  await send(page, button(page, "New project"), values, "Create");
  await expectNotice(page, "Created");
  await send(page, button(page, "Add member"), { User: "ada" }, "Add");
  await expectNotice(page, "Their default project is lab.");
  expect((await admin.api("GET", "/users/ada")).default_project).toBe("lab");
  await button(row(page, "ada"), "Make manager").click();
  await expectNotice(page, "ada is now a manager");
  await send(page, button(page, "Add member"), { User: "ada" }, "Add");
  await expectNotice(page, "ada is now a manager. Their default project");
  await link(page, "Edit project lab").click();
  await save(page, { Shares: "3" });
  const expected = { shares: 3, managers: ["ada"], quota: { core_hours: 400 } };
  expect(await project()).toMatchObject({ ...expected, description: ATTACK });

  await logIn(context, ada);
  await page.goto("/projects");
  await expect(row(page, ATTACK)).toContainText("0 of 400");
  await checkPage(page);
  await link(page, "lab").click();
  await expect(button(page, "Reset usage")).toHaveCount(0);
  await send(page, button(page, "Add member"), { User: "bob" }, "Add");
  await expectNotice(page, "bob is now a member");
  const job = await bob.submit("sleep 1", "--project", "lab", "--cpus", "8", "--time", "10m");
  await bob.goctl("wait", String(job));
  await expect(page.getByText(ATTACK)).toBeVisible();
  await checkPage(page);

  await link(page, "usage").click();
  await expect(page.getByRole("rowheader")).toHaveText(["bob"]);
  await expect(page.getByRole("img", { name: "Attempts per day: highest is 1" })).toBeVisible();
  await checkPage(page);
  await page.getByLabel("Group by").selectOption("image");
  await button(page, "Show").click();
  await expect(page.getByRole("rowheader")).toHaveText([/busybox/]);
  const downloading = page.waitForEvent("download");
  await link(page, "Download CSV").click();
  const csv = readFileSync(await (await downloading).path(), "utf8");
  const command = (await page.locator(".commands code").textContent()).split(" ").slice(1);
  const printed = await ada.goctl(...command.map((word) => word.replaceAll("'", "")), "-o", "csv");
  expect(csv.trim()).toBe(printed);
  await fill(page, { From: "2999-01-01" });
  await button(page, "Show").click();
  await expect(page.getByRole("alert")).toContainText("must not be after To");
  await expect(page.getByLabel("From")).toHaveValue("2999-01-01");
  await link(page, "Last month").click();
  await expect(page.getByText("No attempt ended in this period.")).toBeVisible();
  await fill(page, { User: ATTACK });
  await button(page, "Show").click();
  await expect(page.getByRole("alert")).toContainText(ATTACK.slice(0, 40));

  await logIn(context, admin);
  await page.goto("/fair-share?project=lab");
  await expect(row(page, "lab").getByRole("cell").first()).toHaveText("3");
  await expect(row(page, "bob")).toContainText(/nothing while idle.*%/);
  await checkPage(page);
  await link(page, "lab").click();
  await button(row(page, "bob"), "Remove").click();
  await expectNotice(page, "Removed bob");
  expect((await project()).members).not.toContain("bob");
  expect(await hours()).toBeGreaterThan(0);
  await send(page, button(page, "Reset usage"), {}, "Reset");
  await expectNotice(page, "Reset");
  expect(await hours()).toBe(0);
  await link(page, "Edit project lab").click();
  await send(page, button(page, "Remove"), {}, "Remove project");
  await expectNotice(page, "Removed project");
  await expect(project()).rejects.toThrow("NOT_FOUND");
});

/** The paths of all values in a schema of OpenAPI. */
function leaves(schemas, schema, path = []) {
  const name = (schema.oneOf?.find((it) => it.$ref) ?? schema).$ref?.split("/").pop();
  const { properties } = schemas[name] ?? schema;
  if (!properties) return [path];
  return Object.entries(properties).flatMap(([key, it]) => leaves(schemas, it, [...path, key]));
}

test("every setting of the policy has a field, and saving changes only it", async ({
  page, admin,
}) => {
  const expected = await admin.api("GET", "/policy");
  const changes = {
    Quotas: { Memory: "64G" },
    Jobs: { Licenses: "matlab:10" },
    Permissions: { "Networks for inputs": "10.1.0.0/16" },
    Images: { Rules: "deny a.test/*\nallow *" },
    Scheduler: { Age: "7" },
    Notifications: { Domains: "example.org" },
    Timeouts: { Lease: "1m", "Lease margin": "3500ms" },
    History: { "Largest size": "" },
  };
  const names = [];
  await page.goto("/admin/policy");
  for (const [section, values] of Object.entries(changes)) {
    await link(page.getByRole("main"), section).click();
    await expect(page).toHaveURL(`/admin/policy/${section.toLowerCase()}`);
    await save(page, values);
    const fields = page.locator("main [name]");
    names.push(...(await fields.evaluateAll((all) => all.map((it) => it.name))));
    await checkPage(page);
  }
  expected.jobs.user_quota.memory_bytes = 64 * 2 ** 30;
  expected.jobs.licenses = { matlab: 10 };
  expected.jobs.input_networks = ["10.1.0.0/16"];
  expected.jobs.image_rules = [
    { allow: false, pattern: "a.test/*" },
    { allow: true, pattern: "*" },
  ];
  expected.scheduler.weights.age = 7;
  expected.notifications.mail_domains = ["example.org"];
  Object.assign(expected.timeouts, { lease_ms: 60_000, lease_margin_ms: 3500 });
  delete expected.history.max_bytes;
  expect(await admin.api("GET", "/policy")).toEqual(expected);

  const { schemas } = (await admin.api("GET", "/openapi.json")).components;
  const paths = leaves(schemas, schemas.Policy).filter(([part]) => part !== "announcement");
  expect([...new Set(paths.map((path) => path.slice(1).join("."))), "version"].sort()).toEqual(
    [...new Set(names)].sort(),
  );
  await page.goto("/nodes?view=licenses");
  await expect(row(page, "matlab")).toContainText("0 of 10");
  await checkPage(page);
});

test("the policy for software is changed", async ({ page, admin }) => {
  const before = await admin.api("GET", "/policy/software");
  await page.goto("/admin/policy/software");
  await page.getByLabel("Quota of each user").fill("1G");
  await page.getByLabel("Conda channels").fill("bioconda");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(page.getByRole("status")).toHaveText("Saved the policy.");
  const changes = { upload_quota_bytes: 1 << 30, conda_channels: ["bioconda"] };
  expect(await admin.api("GET", "/policy/software")).toEqual({ ...before, ...changes });
});

test("the policy keeps the mail password, and changes of others", async ({ page, admin }) => {
  const smtp = async () => (await admin.api("GET", "/policy")).notifications.smtp;
  await page.goto("/admin/policy/notifications");
  await fill(page, { Login: "mail" });
  await button(page, "Save").click();
  await expect(page.getByRole("alert")).toContainText("Host: is required");
  const server = { Host: "localhost", "Address of the sender": "a@example.org" };
  await save(page, { ...server, Login: "mail", Password: "secret" });
  await save(page, { "Address of the sender": "b@example.org" });
  expect(await smtp()).toMatchObject({ from: "b@example.org", login: "mail", port: 587 });

  await admin.goctl("admin", "notifications", "set", "--mail-from", "c@example.org");
  await button(page, "Save").click();
  await expect(page.getByRole("alert")).toContainText("someone has changed this");
  expect((await smtp()).from).toBe("c@example.org");
  await page.reload();
  await save(page, { Host: "" });
  expect(await smtp()).toBeUndefined();
});

test("a volume is created, changed and removed", async ({ page, admin }) => {
  await page.goto("/admin/policy/volumes");
  const path = "/srv/<img src=x onerror=alert(1)>";
  const values = { Name: "data", "Directory on the nodes": path, "Path in the container": "/data" };
  await send(page, button(page, "New volume"), values, "Create");
  await expect(row(page, path)).toContainText("everyone");
  await checkPage(page);
  await link(page, "Edit volume data").click();
  await save(page, { "Jobs may write to it": true });
  const volume = await admin.api("GET", "/volumes/data");
  expect(volume).toMatchObject({ host_path: path, writable: true });
  await link(page, "Edit volume data").click();
  await send(page, button(page, "Remove"), {}, "Remove volume");
  await expectNotice(page, "Removed");
  expect((await admin.api("GET", "/volumes")).items).toEqual([]);
});

test("users are offered no changes, and cannot make any", async ({ page, user }) => {
  const { items } = await user.api("GET", "/nodes");
  for (const path of [`/nodes/${items.at(-1).name}`, "/queues", "/projects/default"]) {
    await page.goto(path);
    await expect(page.locator("main form[method=post]")).toHaveCount(0);
  }
  for (const path of ["/admin/heads", "/admin/policy", "/queues/default/edit"]) {
    expect((await page.request.get(path)).status()).toBe(403);
  }
  const post = (path) => fetch(path, { method: "POST", headers: { "HX-Request": "true" } });
  const text = await page.evaluate(`(${post})("/queues/default/remove").then((it) => it.text())`);
  expect(text).toContain("admin");
});

test("heads change their roles, and a node is removed", async ({ page, admin }) => {
  const { heads } = await admin.api("GET", "/cluster");
  const leader = heads.find((head) => head.leader);
  const [next, third] = heads.filter((head) => !head.leader);
  const isVoter = async () =>
    (await admin.api("GET", "/raft")).members.find(({ node }) => node === third.id)?.voter;
  await page.goto(`${next.url}/admin/heads`);
  await link(page, `Open this page on ${leader.name}`).click();
  await expect(page.getByText("survives the loss of 1 head")).toBeVisible();
  await checkPage(page);
  const change = (head, opener, submit = `${opener} ${head.name}`) =>
    send(page, button(row(page, head.name), opener), {}, submit);
  await change(third, "Demote");
  await expect(page.getByText("stops if a head fails")).toBeVisible();
  await expect.poll(isVoter).toBe(false);
  await change(third, "Remove");
  await expect(page.getByRole("table", { name: "Removed heads" })).toContainText(third.name);
  await expect.poll(isVoter).toBeUndefined();
  await change(third, "Promote");
  await expect(page.getByText("survives the loss of 1 head")).toBeVisible();
  await expect.poll(isVoter).toBe(true);
  await change(next, "Make leader", "Transfer leadership");
  await expect(link(page, `Open this page on ${next.name}`)).toBeVisible();
  await expect.poll(async () => (await admin.api("GET", "/raft")).leader).toBe(next.id);

  const { name } = (await admin.api("GET", "/nodes")).items.find(({ role }) => role === "worker");
  await page.goto(`/nodes/${name}`);
  const losses = await admin.api("GET", `/nodes/${name}/losses?include_unexpired=true`);
  await send(page, button(page, "Remove"), {}, "Remove node");
  // Other tests may have left results on the node.
  if (losses.items.length > 0) await button(page, "Remove anyway").click();
  await expectNotice(page, "Removed");
  await expect(admin.api("GET", `/nodes/${name}`)).rejects.toThrow("NOT_FOUND");
});
