import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService } from "@proto/hosting_pb";
import { checkAppearance } from "../support/appearance";
import { commit } from "../support/examples";
import { button, expect, logLines, runState, submitDialog, test } from "../support/test";

async function check(page: Page, name: string) {
  for (const width of [390, 1360]) {
    await page.setViewportSize({ width, height: 820 });
    await expect(page.locator(".top-bar").getByText(/^Menu/)).toHaveCount(width === 390 ? 1 : 0);
    await checkAppearance(page, `cause-${name}-${width}`);
  }
}

test("a list names the cause of a red or waiting run, and the log opens at the failure", async ({ page, fleet, tenant, signIn }) => {
  const passes = "seq -f 'ok %g - error: handled' 3000";
  const script = `${passes}; echo 'not ok 3001 - adds <b>tax</b>'; echo '  expected 42, got 41'; ${passes}; exit 3`;
  await fleet.finished(await fleet.submit(tenant, { steps: [{ id: "unit", run: script }] }, commit("tax")));
  const waiting = await fleet.submit(tenant, { steps: [{ id: "train", run: "true", tags: { gpu: "a100" } }] });
  await signIn("viewer");
  await page.goto("/");
  await expect(page.getByRole("link", { name: /Waiting: .*gpu/ })).toBeVisible();
  await expect(page.getByRole("main").getByRole("heading", { level: 2 }).first()).toHaveText("Workflows");
  await check(page, "home");
  fleet.cli("runs", "cancel", waiting);
  await page.getByRole("link", { name: /unit: .*3/ }).click();
  await expect(page.getByRole("region", { name: "Errors in the log" })).toContainText(/adds <b>tax<\/b>.*expected 42, got 41/);
  await expect(logLines(page).getByText("expected 42, got 41")).toBeInViewport();
  await check(page, "log");
});

test("the timeline shows the critical path of a run that waits, and after its end", async ({ page, fleet, tenant, signIn }) => {
  const steps = [
    { id: "build", run: "true" },
    { id: "ask", block: "Ship it?" },
    { id: "ship", run: "true" },
  ];
  const run = await fleet.submit(tenant, { steps });
  await signIn("member");
  await page.goto(`/runs/${run}/timeline`);
  await expect(page.getByRole("region", { name: "Critical path" })).toContainText(/Longest wait: .* for an approval, in ask/);
  fleet.cli("step", "approve", `${run}/ask`);
  await expect(runState(page)).toHaveText("Passed");
  await expect(page.getByRole("link", { name: /ship/ }).getByTitle(/^ship: /)).not.toHaveCount(0);
  await check(page, "timeline");
});

test("an approver sees a count, one card and the gates that remain, and keeps the focus", async ({ page, fleet, tenant, signIn }) => {
  const [service, beta, prod] = [`${tenant}-api`, `${tenant}-beta`, `${tenant}-prod`];
  for (const name of [beta, prod]) await fleet.api(EnvironmentService).createEnvironment({ name, settings: { tier: "development" } });
  const serviceYaml = `{ service: ${service}, deploy: { port: 80 }, environments: { ${prod}: { approvals: 1 } } }`;
  await fleet.api(DeployService).deploy({ tenant, environment: prod, serviceYaml, image: `sha256:${"0".repeat(64)}` });
  const policy = join(fleet.directory, `${tenant}.yaml`);
  writeFileSync(policy, `{ policy: staged, applies: { environment: ${prod} }, promote: { from: [${beta}] } }`);
  fleet.cli("policy", "apply", "--tenant", tenant, "--yes", "-f", policy);
  await signIn("admin");
  await page.goto("/");
  const inbox = page.getByRole("link", { name: "Changes", exact: true });
  await expect(inbox).toHaveAccessibleDescription("1 approval waits for you");
  await expect(page.getByRole("button", { name: /^(Approve|Reject)$/ })).toHaveText(["Reject", "Approve"]);
  await page.goto(`/services/${service}`);
  const card = page.getByRole("region", { name: `to ${prod}` });
  await expect(card).toContainText(`not verified in ${beta}`);
  await expect(card.getByRole("button", { name: "Approve" })).toBeVisible();
  await expect(card.getByText("+ release: r1")).toBeHidden();
  await check(page, "service");
  await button(page, "Approve").click();
  await expect(page.getByRole("dialog")).toContainText(/r1 will still wait\s*not verified in/);
  await check(page, "approve");
  await submitDialog(page, "Approve");
  await expect(page.getByRole("main")).toBeFocused();
  await expect(inbox).toHaveAccessibleDescription("");
});
