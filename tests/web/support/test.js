// Fixtures and checks of all tests. A test fails on any error in the browser's console, which
// includes violations of the content security policy.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test as base, expect } from "@playwright/test";
import { Cluster } from "./cluster.js";

export { expect };

/** Text that runs as a program if a page fails to escape it. */
export const ATTACK = `"'></pre></textarea><img src=x onerror=alert(1)><script>alert(2)</script>`;

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

export const test = base.extend({
  cluster: [({}, use) => use(new Cluster(process.env.WEB_CLUSTER_DIR)), { scope: "worker" }],

  baseURL: ({ cluster }, use) => use(cluster.url),

  /** Patterns of the console errors that a test expects; it adds its own. */
  expectedErrors: ({}, use) => use([]),

  context: async ({ context, expectedErrors }, use) => {
    const errors = [];
    context.on("console", (message) => message.type() === "error" && errors.push(message.text()));
    context.on("weberror", (error) => errors.push(String(error.error())));
    context.on("dialog", (dialog) => {
      errors.push(`a script has opened a dialog: ${dialog.message()}`);
      return dialog.dismiss();
    });
    await use(context);
    const isExpected = (error) => expectedErrors.some((pattern) => pattern.test(error));
    expect(errors.filter((error) => !isExpected(error))).toEqual([]);
  },

  /** A new user, as whom the browser is logged in. Its jobs are cancelled after the test. */
  user: async ({ cluster, context }, use) => {
    const user = await cluster.createUser(uniqueName("user"));
    await logIn(context, user);
    await use(user);
    await user.goctl("cancel", "--yes", "all").catch(() => {});
  },

  /** A new administrator, as whom the browser is logged in. */
  admin: async ({ cluster, context }, use) => {
    const admin = await cluster.createUser(uniqueName("admin"), { role: "admin" });
    await logIn(context, admin);
    await use(admin);
  },
});

/** A name that no other test uses. */
export function uniqueName(prefix) {
  return `${prefix}-${Math.random().toString(36).slice(2, 7)}`;
}

export async function logIn(context, user) {
  const cookie = { name: "__Host-session", value: user.token, secure: true, httpOnly: true };
  await context.addCookies([{ ...cookie, url: user.cluster.url }]);
}

/** Opens a dialog, fills the fields with these labels, and sends its form, all by keyboard. */
export async function submitDialog(page, button, fields) {
  await page.getByRole("button", { name: button, exact: true }).press("Enter");
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(label);
    await (typeof value === "boolean" ? field.setChecked(value) : field.fill(value));
  }
  await dialog.locator("form button").last().press("Enter");
}

/** Chooses files once a user could: `setInputFiles` alone does not wait until it is visible. */
export async function chooseFiles(input, files) {
  await expect(input).toBeVisible();
  await input.setInputFiles(files);
}

/** Presses the button of an action in `scope` that asks first, and confirms it. */
export async function confirm(scope, verb) {
  await scope.getByRole("button", { name: verb, exact: true }).press("Enter");
  await scope.getByRole("dialog").getByRole("button", { name: verb }).press("Enter");
}

/** Checks the page as it is now: accessibility in both themes, keyboard, and a phone's width. */
export async function checkPage(page) {
  await page.evaluate(`if (!window.axe) { ${AXE} }`);
  // Only colours depend on the theme.
  for (const [colorScheme, options] of [["dark", { runOnly: ["color-contrast"] }], ["light", {}]]) {
    await page.emulateMedia({ colorScheme });
    const violations = await page.evaluate(async (options) => {
      const result = await axe.run({ ...options, preload: false, resultTypes: ["violations"] });
      return result.violations.flatMap(({ id, nodes }) =>
        nodes.slice(0, 3).map((node) => `${id}: ${node.html} ${node.failureSummary}`),
      );
    }, options);
    expect(violations, `${page.url()}, ${colorScheme}`).toEqual([]);
  }
  expect(await page.evaluate(unreachableControls), "not reachable by keyboard").toEqual([]);
  const size = page.viewportSize();
  await page.setViewportSize({ width: 375, height: 700 });
  const width = await page.evaluate(() => document.documentElement.scrollWidth);
  expect(width, `${page.url()} is wider than a phone`).toBeLessThanOrEqual(375);
  await page.setViewportSize(size);
}

/** Visible elements that react to the mouse, but are not in the tab order. */
function unreachableControls() {
  const controls = "a[href], button, input, select, textarea, summary, [hx-get], [data-copy]";
  return [...document.querySelectorAll(controls)]
    .filter((control) => control.checkVisibility() && !control.disabled && control.tabIndex < 0)
    .filter((control) => !control.matches("form, [hx-trigger]"))
    .map((control) => control.outerHTML);
}

/**
 * Gives the next `count` requests for `url` to `handle`. The option `times` of Playwright would then
 * end the interception, and a request that starts at that moment never gets an answer.
 */
export function routeNext(page, url, handle, count = 1) {
  let seen = 0;
  return page.route(url, (route) => (++seen <= count ? handle(route) : route.fallback()));
}
