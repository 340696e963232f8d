import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService } from "@proto/hosting_pb";
import { ImageService } from "@proto/images_pb";
import { checkAppearance } from "../support/appearance";
import { button, chooseFromMenu, expect, signOut, submitDialog, test } from "../support/test";

test("a tenant admin deletes old releases, which frees their images", async ({ page, fleet, tenant, signIn }) => {
  const service = `web-${tenant}`;
  const environment = `env-${tenant}`;
  const images = async () => (await fleet.api(ImageService).listImages({ tenant })).images;
  await fleet.api(EnvironmentService).createEnvironment({ name: environment, settings: { tier: "development" } });
  for (const number of [1, 2, 3, 4]) {
    await fleet.pushImage(`${tenant}/web`, "latest", String(number).repeat(2 ** 20));
    const image = (await images())[0]?.ref;
    const { promotion } = await fleet
      .api(DeployService)
      .deploy({ tenant, environment, image, serviceYaml: `service: ${service}\ndeploy: { replicas: 0 }` });
    // The fleet has no Docker, so a rollout waits until it is canceled.
    if (number < 4) fleet.cli("promotion", "cancel", promotion?.id ?? "");
  }
  await signIn("member");
  await page.goto(`/services/${service}/releases`);
  await expect(button(page, "Actions for r1")).toBeVisible();
  await expect(button(page, "Delete old releases")).toBeHidden();

  await signOut(page);
  await signIn("admin");
  await page.goto(`/services/${service}/releases`);
  await chooseFromMenu(page, "Actions for r2", "Delete");
  await submitDialog(page, "Delete");
  await expect(page.getByText("Deleted r2, and freed 1 MiB")).toBeVisible();
  await expect(button(page, "Actions for r2")).toBeHidden();

  await button(page, "Delete old releases").click();
  await expect(page.getByRole("dialog")).toContainText("There is no release to delete");
  await page.getByLabel("Newest releases to keep").fill("0");
  await expect(page.getByRole("dialog")).toContainText("Deletes r3, r1");
  await expect(page.getByRole("dialog")).toContainText(`r4 stays: it is rolling out in ${environment}`);
  await checkAppearance(page, "light-desktop-delete-releases");
  await submitDialog(page, "Delete");
  expect((await images()).map(({ releases }) => releases)).toEqual([[`${service}/r4`]]);

  await page.goto(`/services/${service}/environments/${environment}/history`);
  await expect(page.getByText("r1 was deleted")).toBeVisible();
  await checkAppearance(page, "light-desktop-deleted-history");

  fleet.cli("service", "cancel", environment, "--service", service, "--yes");
  fleet.cli("service", "rm", environment, "--service", service, "--yes", "--wait");
  await page.goto(`/services/${service}/releases`);
  await chooseFromMenu(page, "Actions for r4", "Delete");
  await submitDialog(page, "Delete");
  await expect(page.getByText("the image of r4 remains, because it has the tag latest")).toBeVisible();
  await expect(page.getByText("All releases were deleted")).toBeVisible();
  await checkAppearance(page, "light-desktop-no-releases");
  fleet.cli("env", "rm", environment, "--yes");
});
