// Pictures of all pages of a small cluster at work, for `make screenshots`.

import { IMAGE } from "./support/cluster.js";
import { expect, logIn, test } from "./support/test.js";

const ALIGN = `
echo "--- Index the reference"; echo "17 sequences, 12,157,105 bases"; echo "--- Align"
for n in $(seq 400); do
  timeout 0.$((n % 7 + 2)) sh -c 'while :; do :; done' 2>/dev/null; sleep 0.4
  printf '\\033[32mok\\033[0m  batch %s aligned\\n' $n | tee -a align.log
  echo "$n/400 batches" >>$GO_PROGRESS
done`;

const TRIM = `case $GO_TASK_ID in
  2|11|17) echo "gzip: unexpected end of file" >&2; exit 1;;
  5) echo "error: the reads have no quality scores" >&2; exit 2;;
esac
echo "kept $((9000 + GO_TASK_ID * 37)) of 10000 reads"`;

/** Creates users and a project, and runs jobs in all states. */
async function populate(cluster) {
  const ada = await cluster.createUser("ada", { role: "admin", mail: "ada@lab.example" });
  const bob = await cluster.createUser("bob");
  await ada.goctl("admin", "project", "set", "genomics", "--cpu", "24", "--core-hours", "400");
  for (const name of ["ada", "bob"]) await ada.goctl("project", "members", "add", "genomics", name);
  await ada.goctl("admin", "quota", "set", "ada", "--cpu", "16", "--running-jobs", "20");
  await ada.goctl("admin", "queue", "set", "short", "--max-time", "1h");
  const submit = (user, name, script, ...options) =>
    user.submit(script, "--name", name, "--project", "genomics", "--time", "1h", ...options);
  const align = await submit(ada, "align", ALIGN, "--cpus", "2", "--mem", "1G");
  const entries = Array.from({ length: 24 }, (_, index) => `liver-${index + 1}`);
  const request = { name: "trim", project: "genomics", image: IMAGE, script: TRIM, entries };
  const { id: trim } = await ada.api("POST", "/jobs", { ...request, time_limit_seconds: 600 });
  await submit(ada, "assemble", "tail /dev/zero", "--mem", "64M");
  await submit(ada, "check-reads", "echo ok");
  await submit(bob, "fold", "sleep 600", "--cpus", "8", "--mem", "4G", "--array", "1-4");
  const call = await submit(ada, "call-variants", "true", "--dependency", `afterok:${align}`);
  await submit(ada, "report", "true", "--dependency", `afterok:${call}`);
  const progress = async () => Number((await ada.goctl("logs", align)).match(/(\d+) aligned$/)?.[1]);
  await expect.poll(progress, { timeout: 180_000 }).toBeGreaterThan(45);
  return { ada, align, trim, call };
}

function pages({ align, trim, call }) {
  const named = (prefix, names) => names.split(" ").map((name) => [name, `${prefix}/${name}`]);
  return [
    ["overview", "/"],
    ["job", `/jobs/${align}`],
    ["failed-array", `/jobs/${trim}`],
    ["failed-task", `/jobs/${trim}_5`],
    ["job-usage", `/jobs/${align}/usage`],
    ...named(`/jobs/${align}`, "log files terminal events spec"),
    ...named(`/jobs/${trim}`, "tasks"),
    ...named(`/jobs/${call}`, "dependencies"),
    ["submit", `/submit?from=${align}`],
    ["node", "/nodes/worker-1"],
    ["project", "/projects/genomics"],
    ["user", "/admin/users/bob"],
    ...named("", "jobs nodes queues projects fair-share usage account tokens keys secrets"),
    ...named("", "schedules login docs download"),
    ...named("/admin", "heads join-tokens users policy identity-providers announcement audit"),
  ];
}

test("screenshots", async ({ page, context, cluster }) => {
  test.setTimeout(900_000);
  const site = await populate(cluster);
  await logIn(context, site.ada);
  for (const [name, path] of pages(site)) {
    expect((await page.goto(path)).status(), path).toBe(200);
    await expect(page.locator("main")).toBeVisible();
    if (name === "job-usage") await expect(page.locator("canvas").first()).toBeVisible();
    if (name === "submit") await expect(page.getByText(/fits \d/i)).toBeVisible();
    for (const [dir, colorScheme, width] of [
      ["phone", "light", 390], ["dark", "dark", 1440], ["light", "light", 1280],
    ]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${dir}/${name}.png` });
    }
  }
});

test("screenshots of everyday work", async ({ page, context, cluster }) => {
  const eva = await cluster.createUser("eva");
  const previous = process.cwd();
  process.chdir(new URL("../../docs/examples/everyday", import.meta.url).pathname);
  const options = "-q --wait --image godocker/python:3 --upload . --each-row samples.csv analyse.py";
  const id = await eva.goctl("submit", ...options.split(" "));
  process.chdir(previous);
  await logIn(context, eva);
  await page.setViewportSize({ width: 1100, height: 560 });
  await page.goto(`/jobs/${id}`);
  await page.getByRole("link", { name: "results/gc.svg" }).first().click();
  await expect(page.locator("figure img")).toHaveCount(2);
  await page.locator("figure img").evaluateAll((all) => Promise.all(all.map((img) => img.decode())));
  await page.screenshot({ path: `${process.env.SCREENSHOTS}/light/everyday.png` });
});
