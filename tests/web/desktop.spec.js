// The desktop of docs/examples/desktop, built and offered with the commands of the manual.

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { test } from "./support/site.js";
import { expect, uniqueName } from "./support/test.js";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const BASE = "godocker/debian:12";
// The bridge of the private engine does not reach the Debian mirror. The engine caches the layers.
const BUILD = `docker build --build-arg BASE=${BASE} --build-arg http_proxy --network host`;
const run = promisify(execFile);

test.describe.configure({ timeout: 900_000 });

/**
 * Runs the commands of the section "A desktop" as the administrator, but leaves the image in the
 * engine. The engine pulls a stored image from the node's loopback, which run.sh hides from it.
 */
function offerDesktop(site) {
  const manual = readFileSync(`${ROOT}/docs/src/admin/apps.md`, "utf8");
  const commands = manual
    .match(/## A desktop\n.*?```sh\n(.*?)```/s)[1]
    .replace("/usr/share/doc/godocker", '"$ROOT"')
    .replace("docker build", BUILD)
    .replace(/^image=.*\ngoctl images share .*/m, "image=desktop:1");
  const env = {
    ...process.env,
    ROOT,
    PATH: `${process.env.GODOCKER_BIN_DIR}:${process.env.PATH}`,
    GOCTL_CONFIG: site.cluster.info.goctl_config,
    GOCTL_TOKEN: site.cluster.admin.token,
  };
  return run("sh", ["-ec", commands], { cwd: site.dir, env });
}

test("a desktop runs what its owner types, and lets nobody else in", async ({ page, site }) => {
  await run(`${ROOT}/packaging/images.sh`, [BASE]);
  await offerDesktop(site);
  const owner = await site.cluster.createUser(uniqueName("user"), { uid: 54_321, gid: 54_321 });
  const link = await owner.goctl("app", "desktop");
  const { origin } = new URL(link);
  const job = origin.match(/job-(\d+)/)[1];
  const inJob = (script) => owner.goctl("exec", "-n", job, "--", "sh", "-c", script);

  await page.goto(link);
  const screen = page.locator("#noVNC_container canvas");
  await expect(screen).toHaveAttribute("width", "1280");
  await page.setViewportSize({ width: 1100, height: 700 });
  await expect(screen).toHaveAttribute("width", "1100");

  // The terminal opens in the upper left corner. Keys are lost until it is there.
  await expect(async () => {
    await screen.click({ position: { x: 200, y: 200 } });
    await page.keyboard.type("\nid -u | tee typed\n", { delay: 20 });
    expect(await inJob("cat typed")).toBe("54321");
  }).toPass({ timeout: 60_000 });

  const terminals = () => inJob("cat /proc/[0-9]*/comm | grep -cx xterm");
  // The button "Menu", and its first entry.
  await screen.click({ position: { x: 20, y: 686 } });
  await page.screenshot({ path: test.info().outputPath("desktop.png") });
  await screen.click({ position: { x: 40, y: 628 } });
  await expect.poll(terminals).toBe("2");

  // In hexadecimal: 127.0.0.1:6080, and the state LISTEN.
  const listeners = await inJob("cat /proc/net/tcp* | awk '$4 == \"0A\" { print $2 }'");
  expect(listeners).toBe("0100007F:17C0");
  expect(await inJob("ls /sys/class/net")).toBe("lo");

  const other = await site.cluster.createUser(uniqueName("user"));
  const status = async (path, user, more) => {
    const headers = { authorization: `Bearer ${user.token}`, ...more };
    return (await site.fetch(origin + path, { headers })).status;
  };
  expect(await status("/vnc.html", owner)).toBe(200);
  expect(await status("/vnc.html", other)).toBe(404);
  expect(await status("/websockify", other, { connection: "upgrade", upgrade: "websocket" })).toBe(404);
  await expect(other.goctl("app", job)).rejects.toThrow("no job");

  // On the network of the node, its other users would reach the desktop.
  await expect(owner.goctl("app", "desktop", "--network", "host")).rejects.toThrow("every user");
  const image = ["--image", "desktop:1"];
  await expect(owner.goctl("run", ...image, "--", "start-desktop")).rejects.toThrow("no web port");

  // The grace period is longer than the wait, so the desktop must end by itself.
  await owner.goctl("cancel", job, "--grace", "2m");
  await expect.poll(async () => (await owner.api("GET", `/jobs/${job}`)).state).toBe("cancelled");
});
