// The handbook and the downloads.

import { readFileSync, statSync } from "node:fs";
import { checkPage, expect, test } from "./support/test.js";

test("the handbook is readable without a login", async ({ page }) => {
  await page.goto("/docs");
  await checkPage(page);
  const contents = page.getByRole("navigation", { name: "Handbook" });
  for (const name of ["REST API", "The web UI"]) {
    await contents.getByRole("link", { name, exact: true }).click();
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(name);
    await checkPage(page);
  }
});

test("all links, anchors and images of the handbook exist @short", async ({ page }) => {
  await page.goto("/docs");
  const { visited, broken } = await page.evaluate(async () => {
    const [links, pages, broken] = [new Set([location.href]), new Map(), []];
    for (const link of links) {
      const { pathname, hash } = new URL(link);
      if (!pages.has(pathname)) {
        const response = await fetch(pathname);
        if (!response.ok) broken.push(link);
        const text = pathname.endsWith(".md") ? await response.text() : "";
        pages.set(pathname, new DOMParser().parseFromString(text, "text/html"));
        for (const element of pages.get(pathname).querySelectorAll(".handbook :is(a, img)")) {
          const url = new URL(element.getAttribute("href") ?? element.getAttribute("src"), link);
          if (url.origin === location.origin) links.add(url.href);
        }
      }
      if (hash && !pages.get(pathname).getElementById(hash.slice(1))) broken.push(link);
    }
    return { visited: pages.size, broken };
  });
  expect(broken).toEqual([]);
  expect(visited).toBeGreaterThan(40);
});

test("goctl and the certificate are downloaded", async ({ page, user, cluster }) => {
  await page.goto("/download");
  await expect(page.getByText(`--ca-sha256 ${cluster.info.ca_sha256} --user ${user.name}`)).toBeVisible();
  await checkPage(page);
  const download = async (name) => {
    const started = page.waitForEvent("download");
    await page.getByRole("link", { name }).click();
    return (await started).path();
  };
  expect(readFileSync(await download("certificate"))).toEqual(readFileSync(cluster.info.ca));
  const goctl = `${process.env.GODOCKER_BIN_DIR}/goctl`;
  expect(statSync(await download(/^goctl /)).size).toBe(statSync(goctl).size);
});
