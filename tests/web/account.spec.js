// Profile, tokens, SSH keys, secrets, and the login of `goctl open`.

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { User } from "./support/cluster.js";
import { ATTACK, checkPage, confirm, expect, submitDialog, test } from "./support/test.js";

test("a user changes their password", async ({ page, user, cluster }) => {
  await page.goto("/account");
  await checkPage(page);
  await page.getByLabel("Current password").fill(user.password);
  await page.getByLabel("New password", { exact: true }).fill("another password");
  await page.getByLabel("Repeat").fill("another passwort");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("differ");
  await page.getByLabel("Repeat").fill("another password");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("status")).toContainText("changed");
  await new User(cluster).api("POST", "/login", { user: user.name, password: "another password" });
});

test("a token is created with its scopes, and revoked", async ({ page, user, cluster }) => {
  await page.goto("/tokens");
  const fields = { Label: ATTACK, Lifetime: "90d", "Your password": user.password };
  await submitDialog(page, "Create token", fields);
  const token = new User(cluster, user.name, await page.getByText(/^god_/).textContent());
  await checkPage(page);
  expect((await token.api("GET", "/whoami")).scopes).toEqual(["read", "jobs"]);

  await page.getByRole("link", { name: "Done" }).click();
  await checkPage(page);
  await confirm(page.getByRole("row").filter({ hasText: ATTACK }), "Revoke");
  await expect(page.getByRole("status")).toContainText("revoked");
  await expect(token.api("GET", "/whoami")).rejects.toThrow("invalid");
});

test("an SSH key is added and removed", async ({ page, user }, info) => {
  const file = info.outputPath("key");
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-C", ATTACK, "-f", file]);
  await page.goto("/keys");
  await submitDialog(page, "Add key", { "Public key": readFileSync(`${file}.pub`, "utf8") });
  await expect(page.getByRole("cell", { name: ATTACK })).toBeVisible();
  await checkPage(page);
  expect((await user.api("GET", "/keys")).items).toHaveLength(1);
  await confirm(page, "Remove");
  await expect(page.getByText("You have no keys.")).toBeVisible();
});

test("a secret reaches a job unchanged, and is removed", async ({ page, user }) => {
  await page.goto("/secrets");
  await submitDialog(page, "Set secret", { Name: "db", Value: `${ATTACK}\nsecond` });
  await expect(page.getByRole("status")).toContainText("saved");
  await checkPage(page);
  const job = await user.submit("cat /run/secrets/db", "--secret", "db", "--wait");
  expect(await user.goctl("logs", job)).toBe(`${ATTACK}\nsecond`);
  await confirm(page, "Remove");
  await expect(page.getByText("You have no secrets.")).toBeVisible();
});

test("the link of goctl open logs in once, after a click", async ({ page, cluster, context }) => {
  const user = await cluster.createUser("opener");
  const link = await user.goctl("open", "--no-browser");
  await page.goto(link);
  await checkPage(page);
  expect((await context.cookies()).map(({ name }) => name)).not.toContain("__Host-session");
  await page.getByRole("button", { name: "Continue" }).click();
  await expect(page.getByRole("status")).toHaveText("You are logged in as opener.");

  // The browser has a token of its own, and the code does not work again.
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page).toHaveURL("/login");
  expect((await user.api("GET", "/tokens")).items).toHaveLength(1);
  await page.goto(link);
  await page.getByRole("button", { name: "Continue" }).click();
  await expect(page.getByRole("alert")).toContainText("has been used");
});

test("the link of another user does not replace a session", async ({ page, user, cluster }) => {
  const other = await cluster.createUser("intruder");
  await page.goto(await other.goctl("open", "--no-browser"));
  await page.getByRole("button", { name: "Continue" }).click();
  await expect(page.getByRole("alert")).toContainText(`is for intruder, but you are ${user.name}`);
});

test("a login code gives no more than the token that created it", async ({ cluster, user }) => {
  const request = { label: "", scopes: ["read", "account"], ttl_seconds: 600 };
  const created = await user.api("POST", "/tokens", request);
  const [creator, anyone] = [new User(cluster, user.name, created.token), new User(cluster)];
  const code = await creator.api("POST", "/login-codes");
  const tries = await Promise.allSettled([1, 2, 3].map(() => anyone.api("POST", "/login:code", code)));
  const logins = tries.filter(({ value }) => value).map(({ value }) => value);
  expect(logins).toHaveLength(1);
  const me = await new User(cluster, user.name, logins[0].token).api("GET", "/whoami");
  expect(me).toMatchObject({ scopes: request.scopes, expires_at: created.expires_at });

  const unused = await creator.api("POST", "/login-codes");
  await creator.api("POST", "/logout");
  await expect(anyone.api("POST", "/login:code", unused)).rejects.toThrow("code is invalid");
});
