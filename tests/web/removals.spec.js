// Forms refuse to keep what does not exist, and to call removed what stays.

import { checkPage, expect, test } from "./support/test.js";

test("a wrong path is not kept, and a kept file is not called removed", async ({ page, user }) => {
  const id = await user.submit("echo 42 > answer.txt", "--wait");
  const dialog = page.getByRole("dialog");
  await page.goto(`/jobs/${id}`);
  await page.getByRole("button", { name: "Keep them" }).click();
  await dialog.getByLabel("Files or folders").fill("work/answer.txt");
  await page.getByRole("button", { name: "Keep results" }).click();
  await expect(dialog).toContainText("has written no file there");

  await user.goctl("keep", `${id}`);
  await page.goto(`/jobs/${id}/files`);
  const row = page.getByRole("row").filter({ hasText: "answer.txt" });
  await row.getByRole("button", { name: "Remove …" }).click();
  const remove = page.getByRole("button", { name: "Remove", exact: true });
  await remove.click();
  await expect(dialog).toContainText("it would stay readable");
  await dialog.getByText("If it is kept, or needed").click();
  await dialog.getByLabel("Free only the node").check();
  await checkPage(page);
  await remove.click();
  await expect(page.getByRole("status")).toContainText("What is kept stays.");
});
