// Login, the session cookie, themes, and protection against requests from other sites.

import { once } from "node:events";
import { connect } from "node:http2";
import { checkPage, expect, test, uniqueName } from "./support/test.js";

async function enter(page, user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password", { exact: true }).fill(password);
  await page.keyboard.press("Enter");
}

test("login leads to the requested page, and logout revokes the session @short", async ({
  page, cluster, context,
}) => {
  const user = await cluster.createUser(uniqueName("user"));
  await page.goto("/?a=1");
  await enter(page, user.name, "wrong password");
  await expect(page.getByRole("alert")).toContainText("wrong user name or password");
  await checkPage(page);
  await enter(page, user.name, user.password);
  await expect(page).toHaveURL("/?a=1");
  const cookie = (await context.cookies()).find(({ name }) => name === "__Host-session");
  expect(cookie).toMatchObject({ httpOnly: true, secure: true, sameSite: "Lax" });

  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByRole("status")).toHaveText("You have logged out.");
  await context.addCookies([cookie]);
  await page.goto("/");
  await expect(page).toHaveURL("/login");
});

test.describe("without JavaScript", () => {
  test.use({ javaScriptEnabled: false });

  test("a one-time password is replaced, and the theme is chosen", async ({ page, cluster }) => {
    const { name, password } = await cluster.createUser(uniqueName("user"));
    const oneTime = { password, must_change_password: true };
    await cluster.admin.api("PUT", `/users/${name}/password`, oneTime);
    await page.goto("/login?next=//example.test");
    await enter(page, name, password);
    await page.getByLabel("New password", { exact: true }).fill("a new password");
    await page.getByLabel("Repeat").fill("a new password");
    await enter(page, name, password);
    await expect(page).toHaveURL("/");
    await page.getByRole("button", { name: "Dark" }).click();
    await expect(page.locator("html")).toHaveAttribute("data-theme", "dark");
  });

  test("the theme can be chosen on the answer to a form @short", async ({ page, user, expectedErrors }) => {
    expectedErrors.push(/status of 409/);
    const id = await user.submit("true", "--hold");
    await page.goto(`/jobs/${id}`);
    await user.goctl("cancel", id);
    await page.locator("#actions").getByRole("button", { name: "Release" }).click();
    await expect(page).toHaveURL(`/jobs/${id}/release`);
    await page.getByRole("button", { name: "Dark" }).click();
    await expect(page).toHaveURL("/");
    await expect(page.locator("html")).toHaveAttribute("data-theme", "dark");
  });
});

test("changes from other origins are refused @short", async ({ page, user, cluster }) => {
  const otherPort = cluster.url.replace(/\d+$/, "1");
  for (const headers of [
    {},
    { origin: otherPort },
    { origin: "null" },
    { origin: cluster.url, "sec-fetch-site": "same-site" },
  ]) {
    expect((await page.request.post("/logout", { headers })).status()).toBe(403);
  }
  expect((await page.request.get("/logout")).status()).toBe(405);
  // The REST API ignores the cookie.
  expect((await page.request.get("/api/v1/whoami")).status()).toBe(401);
  await user.api("GET", "/whoami");
});

test("an unknown address gets a page", async ({ page, user, expectedErrors }) => {
  expectedErrors.push(/status of 404/);
  await page.goto("/no-such-page");
  await expect(page.getByRole("navigation", { name: "Main" })).toContainText(user.name);
  await expect(page.getByRole("alert")).toContainText("no page at this address");
  await checkPage(page);
});

test("unread pages count against their user until they are read", async ({ page, user, cluster }) => {
  const options = { rejectUnauthorized: false, settings: { initialWindowSize: 0 } };
  const connection = connect(cluster.url, options);
  const headers = { ":path": "/account", cookie: `__Host-session=${user.token}` };
  let unread = 0;
  while ((await once(connection.request(headers), "response"))[0][":status"] === 200) {
    expect(++unread).toBeLessThan(128);
  }
  expect((await page.request.get("/account")).status()).toBe(429);
  expect((await page.request.get("/login", { headers: { cookie: "" } })).status()).toBe(200);
  connection.destroy();
  await expect.poll(async () => (await page.request.get("/account")).status()).toBe(200);
});
