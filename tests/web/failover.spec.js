// A page whose head is killed.

import { balance } from "./support/balancer.js";
import { Cluster } from "./support/cluster.js";
import { checkPage, expect, logIn, test } from "./support/test.js";

test("behind one name a page goes on; otherwise it offers the other heads", async ({
  page, context, expectedErrors,
}) => {
  expectedErrors.push(/net::ERR_/, /status of 503/);
  const cluster = await Cluster.start("--heads", "3");
  try {
    const user = await cluster.createUser("ada");
    await logIn(context, user);
    const job = await user.submit("for n in $(seq 50); do echo $n; sleep 0.2; done; sleep 600");
    const heads = [...cluster.info.heads];
    await page.goto(`${await balance(heads)}/jobs/${job}/log`);
    const direct = await context.newPage();
    await direct.goto(`${heads[0].api}/jobs/${job}`);
    await expect(page.getByRole("log")).toContainText("3");

    process.kill(heads.shift().pid, "SIGKILL");
    cluster.url = heads[0].api;
    const numbers = async () => (await page.getByRole("log").innerText()).match(/\d+/g).map(Number);
    await expect.poll(numbers).toEqual(Array.from({ length: 50 }, (_, index) => index + 1));
    await user.goctl("cancel", job);
    await expect(page.locator("#status")).toContainText("cancelled");
    await expect(page.locator("#disconnected")).toBeHidden();

    const alert = direct.locator("#disconnected");
    await expect(alert).toContainText("does not respond");
    await expect(alert.getByRole("link")).toHaveText(["head-2", "head-3"]);
    await checkPage(direct);
    await alert.getByRole("link", { name: "head-2" }).click();
    await expect(direct).toHaveURL(`${heads[0].api}/jobs/${job}`);
    await expect(direct.locator("#status")).toContainText("cancelled");
  } finally {
    await cluster.stop();
  }
});
