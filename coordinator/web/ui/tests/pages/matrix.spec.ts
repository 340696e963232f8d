import { checkEveryVariant, cutTexts } from "../support/appearance";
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

test("a matrix of 200 shows its two failures without scrolling, with their full names", async ({ page, fleet, tenant, signIn }) => {
  test.slow();
  const matrix = {
    db: Array.from({ length: 10 }, (_, i) => `postgres-with-extensions-${i + 8}`),
    part: Array.from({ length: 20 }, (_, i) => `part-${i + 1}`),
  };
  const script = `case $MATRIX_DB/$MATRIX_PART in *-12/part-19 | *-17/part-20) echo "error: cannot migrate $MATRIX_DB"; exit 1;; esac`;
  const run = await fleet.submit(tenant, {
    steps: [
      { id: "build", run: "true" },
      { id: "suite", name: "Integration tests", needs: ["build"], matrix, run: script },
      { id: "publish", needs: ["suite"], run: "true" },
    ],
  });
  await fleet.finished(run);
  await signIn("viewer");
  const failures = ["12, part-19", "17, part-20"].map((values) => `Integration tests (postgres-with-extensions-${values})`);
  const findFailures = async () => {
    for (const name of failures) {
      const link = page.getByRole("link", { name });
      await expect(link).toBeInViewport({ ratio: 1 });
      await expect.poll(() => cutTexts(link)).toEqual([]);
    }
  };

  await page.goto(`/runs/${run}`);
  await checkEveryVariant(page, "matrix", async () => {
    await findFailures();
    await expect(page.getByText("error: cannot migrate postgres-with-extensions-12")).toHaveCount(1);
    await expect(logLines(page).getByText("cannot migrate")).toBeInViewport();
  });
  const steps = page.getByRole("navigation", { name: "Steps" });
  await expect(steps.getByRole("link")).toHaveText([/12, part-19/, /17, part-20/, /build/, /publish/]);
  await steps.getByRole("button", { name: "198/200 passed" }).click();
  await steps.getByRole("link", { name: "extensions-8, part-2)" }).click();
  await expect(page.getByRole("heading", { level: 2 })).toContainText("extensions-8, part-2)");

  await page.getByRole("link", { name: "Graph" }).click();
  await expect(page.locator(".graph-node")).toHaveText([
    /build/,
    /12, part-19/,
    /17, part-20/,
    /Integration tests\s*198 passed/,
    /publish/,
  ]);
  await checkEveryVariant(page, "matrix-graph", findFailures);
  await page.getByRole("link", { name: "198 passed" }).click();
  await expect(button(page, "Show 197 passed")).toBeVisible();
  await page.getByRole("link", { name: "Timeline" }).click();
  await checkEveryVariant(page, "matrix-timeline", findFailures);
});
