import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService, HostingService } from "@proto/hosting_pb";
import { IdentityService } from "@proto/identity_pb";
import { UserService } from "@proto/signin_pb";
import { checkAppearance } from "../support/appearance";
import { button, expect, signOut, submitDialog, test } from "../support/test";

test("a team leaves: its service is retired, its admin removed and its tenant deleted", async ({ page, fleet, tenant, signIn }) => {
  const [service, environment] = [`web-${tenant}`, `env-${tenant}`];
  const dialog = page.getByRole("dialog");
  const deploy = () =>
    fleet.api(DeployService).deploy({
      tenant,
      environment,
      image: `localhost:1/web@sha256:${"0".repeat(64)}`,
      serviceYaml: `service: ${service}\ndeploy: { replicas: 0 }`,
    });
  const deployed = async () => (await fleet.api(HostingService).listServices({ tenant })).services.length;
  await fleet.api(EnvironmentService).createEnvironment({ name: environment, settings: { tier: "development" } });
  await deploy();
  await expect.poll(deployed).toBe(1);

  const user = await signIn("admin");
  await page.goto(`/services/${service}`);
  await button(page, "Retire").click();
  await expect(dialog).toContainText(`deployment ${environment}/${service}`);
  await checkAppearance(page, "light-desktop-retire");
  await submitDialog(page, "Retire", { Reason: "replaced" });
  await expect(page.getByRole("row", { name: service })).toContainText("replaced");
  await expect(deploy()).rejects.toThrow("was retired");
  await expect.poll(deployed).toBe(0);

  const { secret, token } = await fleet.api(IdentityService).createToken({ tenant, user });
  await signOut(page);
  const { url } = await fleet.api(UserService).createSignInLink({ user: `root-${tenant}`, clusterAdmin: true });
  await page.request.get(url, { maxRedirects: 0 });
  await page.goto("/admin/users");
  await button(page, `Remove ${user}`).click();
  await expect(dialog).toContainText(`tenant ${tenant}`);
  await expect(dialog).toContainText(`token ${token?.id ?? ""}`);
  await submitDialog(page, "Remove");
  await expect(fleet.api(IdentityService, secret).listTenants({})).rejects.toThrow("unauthenticated");

  await page.goto("/admin/tenants");
  await button(page, `Delete ${tenant}`).click();
  await expect(dialog).toContainText(`releases ${service}`);
  await submitDialog(page, "Delete", { "Name of the tenant": tenant });
  await expect(button(page, `Delete ${tenant}`)).toBeHidden();
  await expect(fleet.api(IdentityService).createTenant({ id: tenant })).rejects.toThrow("cannot be used again");
});
