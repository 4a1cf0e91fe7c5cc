// Tests of the web UI in Debian's Chromium. `make test` runs them with run.sh.

import { tmpdir } from "node:os";
import { defineConfig } from "@playwright/test";

export default defineConfig({
  globalSetup: "./support/setup.js",
  outputDir: `${process.env.GODOCKER_TEST_LOGS ?? tmpdir()}/web-${process.pid}`,
  testIgnore: process.env.SCREENSHOTS ? [] : ["screenshots.spec.js"],
  reporter: "list",
  workers: 2,
  timeout: 180_000,
  expect: { timeout: 30_000 },
  use: {
    actionTimeout: 30_000,
    ignoreHTTPSErrors: true,
    viewport: { width: 1280, height: 800 },
    launchOptions: {
      executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
      args: ["--disable-gpu", "--disable-quic", "--ignore-certificate-errors"],
    },
  },
});
