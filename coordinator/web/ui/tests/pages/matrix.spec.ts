import { button, expect, logLines, runState, test } from "../support/test";

const workflow = `
params: { replicas: { type: integer, default: 1 } }
environments: { dev: , prod: { params: { replicas: 6 }, skip: [load] } }
defaults: { executor: process, timeout: 1m }
steps:
  - { id: unit, name: Unit tests, matrix: { db: [pg, my] }, run: echo "$MATRIX_DB with $PARAM_REPLICAS in $SLIPWAY_ENVIRONMENT" }
  - { id: load, run: exit 1 }
`;

test("a run starts in an environment, and its matrix is one group", async ({ page, tenant, signIn }) => {
  await signIn("member");
  await page.goto(`/tenants/${tenant}/new`);
  await page.getByLabel("Workflow file").fill(workflow);
  await page.getByRole("combobox", { name: "Environment" }).selectOption("prod");
  await expect(page.getByLabel("replicas")).toHaveValue("6");
  await button(page, "Start run").click();
  await expect(runState(page)).toHaveText("Passed");
  await expect(page.locator(".run-name").getByText("prod", { exact: true })).toBeVisible();

  const steps = page.getByRole("navigation", { name: "Steps" });
  await steps.getByRole("link", { name: "Unit tests (my)" }).click();
  await expect(logLines(page)).toContainText("my with 6 in prod");
  await expect(steps.getByRole("link")).toHaveCount(3);
  await steps.getByRole("button", { name: /Unit tests.*2\/2 passed/ }).click();
  await expect(steps.getByRole("link")).toHaveCount(1);
});
