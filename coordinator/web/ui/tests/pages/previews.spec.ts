import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService, HostingService } from "@proto/hosting_pb";
import { PolicyService } from "@proto/policy_pb";
import { PromotionService } from "@proto/promotions_pb";
import { SecretService } from "@proto/secrets_pb";
import { checkAppearance } from "../support/appearance";
import { button, expect, submitDialog, test } from "../support/test";

const image = (digit: string) => `localhost:1/web@sha256:${digit.repeat(64)}`;

test.afterEach(async ({ fleet, tenant }) => {
  const environment = `env-${tenant}`;
  await fleet.api(HostingService).removeService({ environment, service: `web-${tenant}` });
  await expect(() => fleet.api(EnvironmentService).removeEnvironment({ name: environment })).toPass();
});

test("the dialogs of a policy list what it cuts, and what its removal ships", async ({ page, fleet, tenant, signIn }) => {
  const [service, environment] = [`web-${tenant}`, `env-${tenant}`];
  const dialog = page.getByRole("dialog");
  const serviceYaml = `{ service: ${service}, deploy: { replicas: 0 }, peers: { pay: "https://203.0.113.9" } }`;
  const stateOfSecond = async () => {
    const { promotions } = await fleet.api(PromotionService).listPromotions({ tenant });
    return promotions.find(({ release }) => release === "r2")?.state;
  };
  await fleet.api(EnvironmentService).createEnvironment({ name: environment, settings: { tier: "development" } });
  await fleet.api(DeployService).deploy({ tenant, environment, image: image("0"), serviceYaml });

  await signIn("admin");
  await page.goto("/policies");
  await button(page, "Add policy").click();
  await dialog.getByLabel("Policy file").fill("{ policy: strict, egress: [10.30.0.0/16], promote: { approvals: { count: 1 } } }");
  await button(page, "Apply").click();
  await expect(dialog).toContainText("cuts the external peer pay");
  await expect(fleet.api(PolicyService).getPolicy({ tenant, name: "strict" })).rejects.toThrow("no policy");
  await checkAppearance(page, "light-desktop-policy-effects");
  await submitDialog(page, "Apply with these effects");

  await page.goto(`/map/${environment}`);
  await expect(page.getByText("Refused by a policy")).toBeVisible();
  await checkAppearance(page, "light-desktop-refused-peer");
  await page.goBack();

  await fleet.api(DeployService).deploy({ tenant, environment, image: image("1"), serviceYaml });
  await button(page, "Remove strict").click();
  await expect(dialog.getByRole("row", { name: "Proceeds" })).toContainText(`r2 to ${environment}/${service} starts`);
  await checkAppearance(page, "light-desktop-policy-removal");
  expect(await stateOfSecond()).toBe("waiting");
  await submitDialog(page, "Remove");
  await expect.poll(stateOfSecond).toBe("queued"); // this fleet has no host on which r1 could finish
});

test("a failed event is listed and sent again", async ({ page, fleet, tenant, signIn }) => {
  const [service, environment] = [`web-${tenant}`, `env-${tenant}`];
  const received: unknown[] = [];
  const receiver = createServer((request, response) => {
    received.push(request.headers["webhook-id"]);
    response.writeHead(received.length === 1 ? 404 : 200).end();
  });
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  try {
    const host = `127.0.0.1:${(receiver.address() as AddressInfo).port}`;
    const notify = `{ webhook: "http://${host}/s3cret", events: [deployment.started] }`;
    const serviceYaml = `{ service: ${service}, deploy: { replicas: 0 }, notify: ${notify} }`;
    const value = new TextEncoder().encode("a key for signatures");
    await fleet.api(SecretService).setSecret({ tenant, name: "webhook-signing-key", content: { case: "value", value } });
    await fleet.api(EnvironmentService).createEnvironment({ name: environment, settings: { tier: "development" } });
    await fleet.api(DeployService).deploy({ tenant, environment, image: image("0"), serviceYaml });

    await signIn("member");
    const row = page.getByRole("row", { name: "deployment.started" });
    await page.goto(`/tenants/${tenant}/settings/notifications`);
    await expect(row).toContainText("HTTP 404");
    await page.goto(`/services/${service}/notifications`);
    await expect(row).toContainText(host);
    await expect(row).not.toContainText("s3cret");
    await checkAppearance(page, "light-desktop-notifications");
    await button(page, "Send again").click();
    await expect(row).toBeHidden();
    expect(received).toEqual([received[0], received[0]]);
    await page.getByLabel("Only undelivered").uncheck();
    await expect(row).toContainText("Delivered");
  } finally {
    receiver.close();
  }
});
