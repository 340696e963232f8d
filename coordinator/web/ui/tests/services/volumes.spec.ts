import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService } from "@proto/hosting_pb";
import { checkAppearance } from "../support/appearance";
import { busybox } from "../support/shop";
import { button, expect, submitDialog, test } from "../support/test";

test.use({ docker: true });

const serviceYaml = `
service: notes
deploy: { replicas: 0 }
resources:
  db: { type: postgres, image: "slipway-test/postgres:latest", backup: continuous }
`;

test("a member restores a verified backup and swaps the volume back", async ({ page, fleet, tenant, signIn }) => {
  await fleet.api(EnvironmentService).createEnvironment({ name: "store", settings: { tier: "development" } });
  await fleet.api(DeployService).deploy({ tenant, environment: "store", serviceYaml, image: busybox() });
  await signIn("member");
  await page.goto("/services/notes/environments/store/data");
  const volumes = page.getByRole("region", { name: "Volumes", exact: true });
  await expect(volumes).toContainText("The last");
  await expect(page.getByRole("row", { name: "Trial restore" })).toContainText("Succeeded");

  await button(page, "Restore…").click();
  await checkAppearance(page, "light-desktop-restore");
  await submitDialog(page, "Restore", { Volume: "store/notes--db/data" });
  await expect(volumes).toContainText("Replaced by a restore");
  await button(page, "Swap back…").click();
  await submitDialog(page, "Swap back");
  await expect(volumes).toContainText("Replaced by an undo");
  await expect(page.getByRole("row", { name: ", latest" })).toHaveCount(1);
  await expect(page.getByRole("region", { name: "Backups", exact: true })).toContainText("its retained volumes");
  await checkAppearance(page, "light-desktop-data");
});
