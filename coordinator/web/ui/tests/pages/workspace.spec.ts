import { checkAppearance } from "../support/appearance";
import { button, expect, logLines, test } from "../support/test";

test("a step names the earlier run that it started from, and can be retried clean", async ({ page, fleet, tenant, signIn }) => {
  // It fails if its output returns.
  const steps = [{ id: "build", executor: "process", run: "test ! -e out; echo out >.gitignore; touch out; echo built" }];
  const submit = async () => fleet.finished(await fleet.submit(tenant, { workspace: "incremental", timeout: "5m", steps }));
  const first = await submit();
  const second = await submit();
  await signIn("member");
  await page.goto(`/runs/${second.id}`);
  await expect(logLines(page)).toContainText("workspace: incremental from run ci#1");
  await page.getByText("Details", { exact: true }).click();
  await expect(page.getByText("incremental from run ci#1; 0 of 0 sources changed")).toBeVisible();
  await expect(page.getByText("workspace: incremental")).toBeVisible();
  await expect(page.getByRole("link", { name: "ci#1", exact: true })).toHaveAttribute("href", `/runs/${first.id}`);
  await checkAppearance(page, "light-desktop-workspace-details");

  await button(page, "Retry clean").click();
  await expect(logLines(page)).toContainText("built");
  await expect(button(page, "Retry clean")).toBeHidden();
  await fleet.finished(second.id);
  await page.getByRole("heading", { level: 1 }).getByRole("link", { name: "ci", exact: true }).click();
  await expect(page.getByText("No step needed a retry to pass")).toBeVisible();
});
