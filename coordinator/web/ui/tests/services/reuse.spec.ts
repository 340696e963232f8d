import { checkAppearance } from "../support/appearance";
import { busybox } from "../support/shop";
import { button, expect, logLines, test } from "../support/test";

test.use({ docker: true });

test("a run shows which results it has reused, and why another step executed", async ({ page, fleet, tenant, signIn }) => {
  const submit = async (level: string) => {
    const steps = [
      { id: "unit", run: "echo 118 passed" },
      { id: "lint", run: "true", env: { LEVEL: level } },
    ];
    const run = await fleet.submit(tenant, { skip_if_passed: true, defaults: { image: busybox(), timeout: "5m" }, steps });
    return fleet.finished(run);
  };
  const first = await submit("low");
  const second = await submit("high");
  await signIn("member");
  await page.goto(`/runs/${second.id}`);
  await expect(page.getByText(/1 step reused, .+ saved/)).toBeVisible();

  const steps = page.getByRole("navigation", { name: "Steps" });
  await steps.getByRole("link", { name: "lint" }).click();
  await expect(page.getByText("since run ci#1, variable LEVEL has changed")).toBeVisible();
  await checkAppearance(page, "light-desktop-reuse-miss");
  await steps.getByRole("link", { name: "unit reused" }).click();
  await expect(logLines(page)).toContainText("118 passed");
  await expect(page.getByRole("link", { name: "run ci#1" })).toHaveAttribute("href", new RegExp(first.id));
  await checkAppearance(page, "light-desktop-reuse-hit");

  await button(page, "Retry step").click();
  await expect(page.getByText("a retry always executes")).toBeVisible();
});
