// Single sign-on with a real OpenID provider.

import { newKey, signOn } from "./support/provider.js";
import { test } from "./support/site.js";
import { checkPage, expect } from "./support/test.js";

test.afterEach(async ({ site }) => {
  site.provider.spoil = null;
  await site.configureSignOn({});
});

// Both end on the page Account, which is not live. A live page that loses its cookie goes to the
// login by itself, and that races with the next `goto`.

async function signOnAnew(page, subject) {
  await page.context().clearCookies();
  await page.goto("/account");
  await signOn(page, subject);
}

/** Signs on with the session that the browser has at the provider. */
async function signOnAgain(page) {
  await page.context().clearCookies({ name: "__Host-session" });
  await page.goto("/login/sso/campus?next=/account");
}

async function expectUser(page, name) {
  await expect(page.locator(".sidebar-footer strong")).toHaveText(name);
}

async function expectRefusal(page, text) {
  await expect(page.getByRole("alert")).toContainText(text);
  expect((await page.context().cookies()).map(({ name }) => name)).not.toContain("__Host-session");
}

test("only a valid ID token and an unused code log in @short", async ({ page, site }) => {
  const callback = page.waitForRequest(/callback\?/);
  await signOnAnew(page, "ada");
  await expectUser(page, "ada");
  await expect(page).toHaveURL("/account");

  const used = await callback;
  const replay = async (headers) => (await site.fetch(used.url(), { headers })).status;
  const { cookie } = await used.allHeaders();
  expect(cookie).toContain("__Host-sign-on");
  expect(await replay({})).toBe(401);
  expect(await replay({ cookie })).toBe(401);

  for (const [what, forgery] of Object.entries({
    "another audience": { claims: { aud: "wiki" } },
    "two audiences": { claims: { aud: ["godocker", "wiki"] } },
    "another party": { claims: { azp: "wiki" } },
    "another issuer": { claims: { iss: "https://login.invalid" } },
    "another nonce": { claims: { nonce: "other" } },
    "another subject than the user info": { claims: { sub: "eve" } },
    "expired": { claims: { exp: Math.floor(Date.now() / 1000) - 600 } },
    "an unknown key": { header: { kid: "other" }, key: newKey() },
    "an unknown key with a known ID": { key: newKey() },
    "no signature": { header: { alg: "none" }, key: null },
  })) {
    await test.step(what, async () => {
      site.provider.forge(forgery);
      await signOnAgain(page);
      await expectRefusal(page, "campus is unavailable");
    });
  }
  site.provider.forge({ claims: { aud: ["godocker", "wiki"], azp: "godocker" } });
  await signOnAgain(page);
  await expectUser(page, "ada");

  site.provider.spoil = null;
  await site.admin("user", "logout", "ada");
  expect(await replay({ cookie })).toBe(401);
});

test("an account belongs to one subject, with the IDs of its claims", async ({ page, site }) => {
  const { claims } = site.provider;
  claims.one = { preferred_username: "bea", gidNumbers: [27, "3001"], email: "bea@example.org" };
  await signOnAnew(page, "one");
  await expectUser(page, "bea");
  expect(await site.cluster.admin.api("GET", "/users/bea")).toMatchObject({
    uid: site.provider.uid("one"), gid: 24000, groups: [3001], mail: "bea@example.org",
    identity_provider: "campus",
  });
  claims.one.preferred_username = "admin";
  await signOnAgain(page);
  await expectUser(page, "bea");

  claims.two = { preferred_username: "bea" };
  await signOnAnew(page, "two");
  await expectRefusal(page, "bound to another identity");
  for (const [changes, settings, text] of [
    [{ preferred_username: "admin" }, {}, "not managed by this identity provider"],
    [{ uidNumber: 0 }, {}, "reserved for system accounts"],
    [{ uidNumber: site.provider.uid("one") }, {}, "in use by another account"],
    [{ uidNumber: undefined }, {}, "uidNumber is missing"],
    [{ preferred_username: "cy@b.org" }, { login_suffix: "@a.org" }, "does not end in @a.org"],
    [{ email: "cy@a.org" }, { login_suffix: "@a.org", claims: { login: "email" } }, "not verified"],
    [{ groups: ["guests"] }, { require: { groups: ["hpc"] } }, "groups has none of the values"],
  ]) {
    claims.two = changes;
    await site.configureSignOn(settings);
    await signOnAgain(page);
    await expectRefusal(page, text);
  }
  claims.two = { preferred_username: "bea", groups: ["guests", "hpc"] };
  await site.admin("user", "rebind", "bea", "campus");
  await signOnAgain(page);
  await expectUser(page, "bea");
  await expect(site.admin("user", "rebind", "admin", "campus")).rejects.toThrow("last admin");

  await site.admin("user", "disable", "bea");
  await signOnAgain(page);
  await expectRefusal(page, "disabled");
});

test("IDs come from LDAP, whose accounts move to single sign-on", async ({ page, site }) => {
  await site.addDirectory("lea", "her password");
  const login = { user: "lea", password: "her password" };
  await site.cluster.admin.api("POST", "/login", login);
  await site.configureSignOn({ directory: "ldap" });
  expect(await site.admin("idp", "test", "campus", "lea")).toMatch(/callback\nuid +25001/);
  await signOnAnew(page, "lea");
  await expectRefusal(page, "lea exists, and is not bound");
  await checkPage(page);
  const enter = async (password) => {
    await page.getByLabel("Password").fill(password);
    await page.getByRole("button", { name: "Log in" }).click();
  };
  await enter("a guess");
  await expect(page.locator("form [role=alert]")).toContainText("wrong user name or password");
  await enter(login.password);
  await expect(page).toHaveURL("/account");
  await expectUser(page, "lea");
  const account = await site.cluster.admin.api("GET", "/users/lea");
  expect(account).toMatchObject({ uid: 25001, gid: 25000, groups: [25002] });

  await site.cluster.admin.api("POST", "/login", login);
  site.provider.claims.other = { preferred_username: "lea" };
  await signOnAnew(page, "other");
  await expectRefusal(page, "bound to another identity");
  await signOnAnew(page, "guest");
  await expectRefusal(page, "ldap has no account guest");
});

test("goctl logs in by a code, and passwords can be off @short", async ({ page, site }) => {
  const { cluster } = site;
  const user = await cluster.createUser("local");
  const admin = await cluster.createUser("rescue", { role: "admin" });
  const logIn = ({ name, password }) => user.api("POST", "/login", { user: name, password });
  await site.admin("policy", "set", "--deny-passwords", "yes");
  await expect(logIn(user)).rejects.toThrow("use single sign-on");
  await expect(logIn({ ...admin, password: "wrong" })).rejects.toThrow("use single sign-on");
  await logIn(admin);
  await expect(site.admin("idp", "remove", "campus", "--yes")).rejects.toThrow("passwords are off");

  const env = { HOME: site.dir };
  const login = site.goctl(env, "login", cluster.url, "--ca-file", cluster.info.ca);
  await page.goto(await login.printed(/https:\S+device/));
  const code = await login.printed(/(\w{4}-){3}\w{4}/);
  await checkPage(page);
  await signOn(page, "dan");
  const enter = async (text) => {
    await page.getByLabel("Code").fill(text);
    await page.getByRole("button", { name: "Confirm" }).click();
  };
  await enter(`${code.slice(0, -1)}0`);
  await expect(page.getByRole("alert")).toContainText("typing error");
  await checkPage(page);
  await enter(code.toLowerCase().replaceAll("-", " "));
  await login.printed(/logged in as dan/);
  await site.goctl(env, "token", "create", "--ttl", "90d").printed(/god_/);
  await site.admin("policy", "set", "--deny-passwords", "no");
});

test("a broken provider lets nobody in, and ends no job or login", async ({ page, site }) => {
  await signOnAnew(page, "fay");
  await expectUser(page, "fay");
  const user = await site.userOf(page);
  const job = await user.submit("sleep 600");
  await site.configureSignOn({ client_id: "other" });
  await expect(site.admin("idp", "test", "campus", "fay")).rejects.toThrow("invalid_client");
  await site.configureSignOn({ timeout_ms: 2000 });
  for (const path of ["/.well-known/openid-configuration", "/jwks", "/token", "/me"]) {
    for (const fault of [
      (context) => (context.status = 500),
      (context) => (context.body = "<h1>Maintenance</h1>"),
      (context) => (context.body = {}),
      (context) => (context.body = { ...context.body, padding: "x".repeat(1 << 20) }),
      (context) => context.socket.destroy(),
      () => new Promise(() => {}),
    ]) {
      site.provider.spoil = (context) => context.path === path && fault(context);
      await signOnAgain(page);
      await expectRefusal(page, "campus is unavailable");
    }
  }
  site.provider.spoil = (context) => context.socket.destroy();
  await expect(site.admin("idp", "test", "campus", "fay")).rejects.toThrow("discovery");
  expect(await user.goctl("exec", "-n", job, "--", "id", "-u")).toBe(`${site.provider.uid("fay")}`);
  await user.goctl("cancel", job);
});
