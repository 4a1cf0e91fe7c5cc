// Users, join tokens, identity providers, the announcement and the audit log.

import { Cluster, User } from "./support/cluster.js";
import {
  ATTACK, checkPage, confirm, expect, logIn, submitDialog, test, uniqueName,
} from "./support/test.js";

test("an account is created, changed, reset and disabled", async ({ page, admin, cluster }) => {
  const name = uniqueName("new");
  const logInWith = (password) =>
    new User(cluster).api("POST", "/login", { user: name, password, new_password: "chosen by me" });
  const shownPassword = () => page.getByText(/^[0-9a-f]{32}$/).textContent();
  await page.goto("/admin/users");
  await checkPage(page);
  await submitDialog(page, "Create user", { Name: admin.name });
  await expect(page.getByRole("alert")).toContainText("already exists");
  await page.reload();
  await submitDialog(page, "Create user", { Name: name, "User ID": "4000", "Group ID": "4000" });
  const user = new User(cluster, name, (await logInWith(await shownPassword())).token);

  await page.getByRole("link", { name: "Done" }).click();
  await submitDialog(page, "Edit", { "Home directory": `/home/${ATTACK}`, "More groups": "4001" });
  await expect(page.getByText(`/home/${ATTACK}`)).toBeVisible();
  await checkPage(page);
  expect((await user.api("GET", "/whoami")).user).toMatchObject({ uid: 4000, groups: [4001] });

  await confirm(page, "Revoke tokens");
  await expect(page.getByText("No tokens.")).toBeVisible();
  await confirm(page, "Reset password");
  await logInWith(await shownPassword());
  await page.getByRole("link", { name: "Done" }).click();
  await submitDialog(page, "Edit", { Disabled: true });
  await expect(page.getByRole("status")).toContainText("saved");
  expect((await admin.api("GET", `/users/${name}`)).disabled).toBe(true);
});

test("one dialog adds a person to the lab @short", async ({ page, admin, cluster, context }) => {
  const [name, lab] = [uniqueName("ada"), uniqueName("lab")];
  await admin.api("PUT", `/projects/${lab}`, {});
  await page.goto("/admin/users");
  await page.getByRole("button", { name: "Create user" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("Jobs read and write files with these numbers");
  await dialog.getByLabel("Name").fill(name);
  await dialog.getByLabel("Project", { exact: true }).selectOption(lab);
  await checkPage(page);
  await dialog.getByRole("button", { name: "Create" }).click();
  await expect(dialog.getByRole("alert")).toContainText("change each other's files");
  await dialog.getByLabel("No ID of its own").check();
  await dialog.getByRole("button", { name: "Create" }).click();
  await expect(page.getByText(`a member of ${lab}, which is their default project`)).toBeVisible();
  const password = await page.getByText(/^[0-9a-f]{32}$/).textContent();
  const login = { user: name, password, new_password: "chosen by me" };
  const user = new User(cluster, name, (await new User(cluster).api("POST", "/login", login)).token);
  const job = await user.submit("true", "--wait");
  expect((await user.api("GET", `/jobs/${job}`)).project).toBe(lab);

  await logIn(context, user);
  await page.goto("/submit");
  await expect(page.getByLabel("Project").locator(":checked")).toHaveText(lab);
  await admin.api("DELETE", `/projects/${lab}`);
});

test("a person leaves, and a colleague gets the results @short", async ({
  page, admin, cluster, context,
}) => {
  const [leaver, colleague] = [
    await cluster.createUser(uniqueName("leaver")),
    await cluster.createUser(uniqueName("colleague")),
  ];
  const kept = await leaver.submit("echo 1 > out", "--keep", "out", "--name", "thesis", "--wait");
  const held = await leaver.submit("true", "--hold", "--name", "later");
  await page.goto(`/admin/users/${leaver.name}`);
  await page.getByRole("link", { name: "Leave" }).click();
  await expect(page.getByRole("row", { name: `${held} later held` })).toBeVisible();
  await expect(page.getByRole("row", { name: `${kept} thesis` })).toBeVisible();
  await checkPage(page);
  await page.getByLabel("Disable the account").check();
  await page.getByLabel("Cancel the jobs").check();
  await page.getByLabel("Give the kept results to").fill(colleague.name);
  await page.getByRole("button", { name: "Apply" }).click();
  await expect(page.getByRole("status")).toContainText(`${colleague.name} now has`);
  await expect(page.getByText("There are none.")).toHaveCount(6);

  await page.goto(`/admin/users/${leaver.name}`);
  await page.getByRole("link", { name: "Changes" }).click();
  await expect(page.getByText(`user ${leaver.name}: disabled false → true`)).toBeVisible();
  await checkPage(page);
  await page.getByLabel("Before").fill("-1h");
  await page.getByRole("button", { name: "Filter" }).click();
  await expect(page.getByText("No entries.")).toBeVisible();

  await logIn(context, colleague);
  await page.goto(`/jobs/${kept}`);
  await submitDialog(page, "Share", { "Add users": admin.name });
  await expect(page.getByRole("status")).toContainText(`under Results for ${admin.name}`);
});

test("an old page does not enable a disabled account", async ({ page, admin, cluster }) => {
  const { name } = await cluster.createUser(uniqueName("user"));
  await page.goto(`/admin/users/${name}`);
  await admin.api("PUT", `/users/${name}`, { disabled: true, shared_uid: true });
  await submitDialog(page, "Edit", { Mail: "a@example.org" });
  await expect(page.getByRole("alert")).toContainText("someone has changed this");
  expect((await admin.api("GET", `/users/${name}`)).disabled).toBe(true);
});

test("the quota of a user is set, reset and removed", async ({ page, admin, cluster }) => {
  const { name } = await cluster.createUser(uniqueName("user"));
  const status = () => admin.api("GET", `/users/${name}/quota`);
  await page.goto(`/admin/users/${name}`);
  await expect(page.getByRole("button", { name: "Log out" })).toBeInViewport({ ratio: 1 });
  await submitDialog(page, "Set quota", { CPUs: "8" });
  await expect(page.getByText("0 of 8", { exact: true })).toBeVisible();
  expect(await status()).toMatchObject({ is_default: false, quota: { cpu: 8 } });
  await submitDialog(page, "Reset usage", {});
  await expect(page.getByRole("status")).toContainText("reset");
  await confirm(page, "Remove quota");
  await expect(page.getByRole("status")).toContainText("removed");
  expect((await status()).is_default).toBe(true);
});

test("a join token is created and revoked", async ({ page, admin }) => {
  await page.goto("/admin/join-tokens");
  await submitDialog(page, "Add a node", { Lifetime: "10m" });
  await expect(page.getByText(/^goagent join \S+$/)).toBeVisible();
  await page.getByRole("link", { name: "Done" }).click();
  await checkPage(page);
  await confirm(page.getByRole("row").filter({ hasText: admin.name }), "Revoke");
  await expect(page.getByRole("status")).toContainText("revoked");
  const { items } = await admin.api("GET", "/join-tokens");
  expect(items.map((token) => token.created_by)).not.toContain(admin.name);
});

test("the audit log shows a hostile request as text", async ({ page, admin }) => {
  const job = await admin.submit("true", "--wait");
  await admin.api("PUT", `/jobs/${job}/files/content?path=${encodeURIComponent("work/<img src=x>")}`, 1);
  await page.goto("/admin/audit");
  await page.getByLabel("User").fill(admin.name);
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(`/admin/audit?user=${admin.name}&about=&since=&until=`);
  await expect(async () => {
    await page.reload();
    await expect(page.getByRole("table")).toContainText("<img src=x>", { timeout: 1000 });
  }).toPass();
  await expect(page.getByText(`goctl admin audit --user ${admin.name}`)).toBeVisible();
  await checkPage(page);
});

test("users are refused the pages of administrators @short", async ({ page, user }) => {
  await page.goto("/account");
  await expect(page.getByRole("navigation", { name: "Main" })).not.toContainText("Administration");
  for (const name of [
    "users", `users/${user.name}`, "join-tokens", "identity-providers", "announcement", "audit",
    "storage",
  ]) {
    expect((await page.request.get(`/admin/${name}`)).status(), name).toBe(403);
  }
  const promotion = { form: { role: "admin" }, headers: { "sec-fetch-site": "same-origin" } };
  expect((await page.request.post(`/admin/users/${user.name}`, promotion)).status()).toBe(403);
});

test.describe("settings that affect all users", () => {
  let cluster;
  test.beforeAll(async () => (cluster = await Cluster.start("--workers", "0")));
  test.afterAll(() => cluster.stop());

  test("the announcement is shown until it is removed", async ({ page, context }) => {
    const user = await cluster.createUser("reader");
    await logIn(context, cluster.admin);
    await page.goto(`${cluster.url}/admin/announcement`);
    await page.getByLabel("Message").fill(ATTACK);
    await page.getByLabel("Show until").fill("+2d");
    await page.keyboard.press("Enter");
    await expect(page.locator("#announcement")).toHaveText(ATTACK);
    await checkPage(page);
    expect(await user.goctl("whoami")).toContain(ATTACK);
    await expect(user.goctl("admin", "announce", "mine")).rejects.toThrow("administrator");
    await cluster.admin.goctl("admin", "announce", "--clear");
    await page.reload();
    await expect(page.locator("#announcement")).toBeHidden();
    await cluster.admin.goctl("admin", "announce", "brief", "--until", "+5s");
    await expect.poll(() => user.goctl("whoami")).not.toContain("brief");
  });

  test("an identity provider is added, tested, changed and removed", async ({ page, context }) => {
    await logIn(context, cluster.admin);
    await page.goto(`${cluster.url}/admin/identity-providers`);
    await submitDialog(page, "Add provider", { Name: "site", Settings: 'kind = "pam"' });
    await expect(page.getByRole("status")).toContainText("saved");
    await checkPage(page);
    await submitDialog(page, "Edit", { Settings: 'kind = "pam"\ncache_ttl_ms = 5000' });
    await expect(page.locator("pre")).toContainText("cache_ttl_ms = 5000");
    await submitDialog(page, "Test", { "User name": "no-such-user" });
    await expect(page.getByRole("alert")).toContainText("does not know this user");
    await page.reload();
    await cluster.admin.api("PUT", "/identity-providers/site", { settings: { kind: "pam" } });
    await submitDialog(page, "Edit", {});
    await expect(page.getByRole("alert")).toContainText("someone has changed this");
    await page.keyboard.press("Escape");
    await confirm(page, "Remove");
    await expect(page.getByText("There are none")).toBeVisible();
  });
});
