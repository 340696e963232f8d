import { checkBothWidths } from "../support/appearance";
import { button, expect, logLines, runState, test } from "../support/test";

test("a run's first page shows annotations, and its log fills the window", async ({ page, fleet, tenant, signIn }) => {
  const gate = fleet.gate();
  const script = `
    seq -f 'row %.0f' 500
    printf '# Coverage fell\\n\\nto <b>71%%</b>\\n' | slipway step annotate --style warning
    ${gate.wait}
    echo '<checkstyle><file name="cart.go"><error line="3" severity="error" message="unused x"/></file></checkstyle>' > lint.xml`;
  const run = await fleet.submit(tenant, { steps: [{ id: "unit", run: script, annotations: { checkstyle: "lint.xml" } }] });
  await signIn("member");
  await page.goto(`/runs/${run}`);
  const annotations = page.getByRole("region", { name: "Annotations" });
  await expect(logLines(page).getByText("row 500")).toBeVisible();
  gate.open();
  await expect(annotations.locator("summary")).toHaveText(["unit cart.go:3: unused x", "unit Coverage fell"]);
  await expect(page.getByRole("link", { name: "Annotations 2" })).toBeVisible();
  await annotations.locator("summary").last().click();
  await expect(annotations.getByText("to <b>71%</b>")).toBeVisible();
  await checkBothWidths(page, "run-annotations");

  await button(page, "Fill the window").click();
  expect(await page.locator(".log").boundingBox()).toEqual({ x: 0, y: 0, ...page.viewportSize() });
  await expect(logLines(page).getByText("row 500")).toBeInViewport();
  await checkBothWidths(page, "log-expanded");
  await expect(logLines(page)).not.toContainText("excludes no file");
  await page.setViewportSize({ width: 390, height: 800 });
  expect(await page.locator(".log").boundingBox()).toEqual({ x: 0, y: 0, width: 390, height: 800 });
  await page.keyboard.press("Escape");
  await expect(runState(page)).toBeVisible();
});

test("a workflow shows its last 30 runs", async ({ page, fleet, tenant, signIn }) => {
  const runs = [await fleet.submit(tenant, { name: "other", steps: [{ id: "a", run: "false" }] })];
  for (let number = 1; number <= 31; number++) {
    runs.push(await fleet.submit(tenant, { name: "nightly", steps: [{ id: "a", run: number % 10 === 1 ? "false" : "true" }] }));
  }
  for (const run of runs) await fleet.finished(run);
  await signIn("viewer");
  await page.goto(`/tenants/${tenant}?workflow=nightly`);
  const history = page.getByRole("main").getByRole("group");
  await expect(history).toHaveAccessibleName("Last 30 runs: 27 passed, 3 failed");
  await checkBothWidths(page, "last-runs");
  await history.getByRole("link", { name: /^#21\b.*: failed/ }).click();
  await expect(page).toHaveURL(`/runs/${runs[21]}`);
});
