import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService } from "@proto/hosting_pb";
import { checkAppearance } from "../support/appearance";
import { busybox } from "../support/shop";
import { button, expect, logLines, submitDialog, test } from "../support/test";

test.use({ docker: true });

const serviceYaml = `
service: chores
deploy: { replicas: 0 }
processes:
  worker: { command: [sleep, 600], replicas: 0, health: { healthy_after: 0 } }
jobs:
  report: { schedule: "0 3 1 1 *", tz: Europe/Berlin, command: 'echo "<b>no rows</b>"; exit 3' }
`;

test("a member scales a process, starts a job and reads its output", async ({ page, fleet, tenant, signIn }) => {
  await fleet.api(EnvironmentService).createEnvironment({ name: "jobs", settings: { tier: "development" } });
  await fleet.api(DeployService).deploy({ tenant, environment: "jobs", serviceYaml, image: busybox() });
  await signIn("member");
  await page.goto("/services/chores/environments/jobs/processes");

  await button(page, "Start…").click();
  await submitDialog(page, "Start");
  await expect(page.getByRole("region", { name: "Runs of report" })).toContainText("Exited with code 3");
  await button(page, "Scale…").click();
  await submitDialog(page, "Scale", { Replicas: "1" });
  await expect(page.getByRole("region", { name: "Processes", exact: true })).toContainText("1 of 1 healthy");
  await checkAppearance(page, "light-desktop-processes");

  await page.getByRole("link", { name: "Logs of run 1" }).click();
  await expect(logLines(page)).toContainText("<b>no rows</b>");
});
