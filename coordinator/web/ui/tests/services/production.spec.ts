import { get } from "node:http";
import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService, HostingService } from "@proto/hosting_pb";
import { checkEveryVariant } from "../support/appearance";
import { busybox } from "../support/shop";
import { expect, test } from "../support/test";

test.use({ docker: true });

/** Its health check passes, and /cgi-bin/pay always fails. */
const serviceYaml = `
service: cashier
deploy:
  command: |
    mkdir -p /www/cgi-bin && echo ok > /www/index.html
    printf '#!/bin/sh\\nprintf "Status: 500 Failed\\\\r\\\\n\\\\r\\\\n"' > /www/cgi-bin/pay && chmod +x /www/cgi-bin/pay
    exec httpd -f -p 8080 -h /www
  port: 8080
  health: { http: /, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
`;

/** Node.js does not resolve the names below localhost. */
function pay({ port, host }: URL): Promise<unknown> {
  return new Promise((resolve, reject) => {
    get({ host: "127.0.0.1", port, path: "/cgi-bin/pay", headers: { host } }, (response) => resolve(response.resume())).on("error", reject);
  });
}

test("Home starts with a service that fails in production, and makes no call for a service", async ({ page, fleet, tenant, signIn }) => {
  test.setTimeout(400_000);
  const tiers = { "a-staging": "staging", "z-production": "production" };
  const show = async (environment: string) =>
    (await fleet.api(HostingService).getService({ tenant, environment, service: "cashier" })).service;
  for (const [environment, tier] of Object.entries(tiers)) {
    await fleet.api(EnvironmentService).createEnvironment({ name: environment, settings: { tier } });
    await fleet.api(DeployService).deploy({ tenant, environment, serviceYaml, image: busybox() });
    await expect.poll(async () => (await show(environment))?.state, { timeout: 90_000 }).toBe("healthy");
  }
  const failing = async () => {
    const services = await Promise.all(Object.keys(tiers).map(show));
    for (const service of services) for (let i = 0; i < 10; i++) await pay(new URL(service?.url ?? ""));
    return services.map((service) => service?.verdict?.state);
  };
  await expect.poll(failing, { timeout: 120_000 }).toEqual(["failing", "failing"]);
  for (let i = 0; i < 40; i++) await fleet.submit(tenant, { name: `workflow-${i}`, steps: [{ id: "a", skip: "not needed", run: "true" }] });
  await fleet.submit(tenant, { name: "release", steps: [{ id: "ship", block: "Ship it?" }] });

  await signIn("admin");
  const methods = new Set<string>();
  page.on("request", (request) => methods.add(/slipway\.v1\.\w+\/(\w+)/.exec(request.url())?.[1] ?? ""));
  await page.goto("/");
  const broken = page.getByRole("region", { name: "Broken in production" }).getByRole("listitem");
  await expect(broken).toHaveText([/cashier is failing in z-production.*% of requests are failing/]);
  await expect(page.getByRole("region", { name: "Needs attention" })).toContainText("cashier is failing in a-staging");
  await expect(page.getByRole("region", { name: "Services" }).getByRole("img", { name: "Failing" })).toHaveCount(2);
  await checkEveryVariant(page, "home-production", async () => {
    await expect(page.getByRole("heading", { level: 2 }).first()).toHaveText("Broken in production");
    await expect(broken).toBeInViewport({ ratio: 1 });
  });
  methods.delete("");
  expect([...methods].sort()).toEqual(["GetCurrentUser", "GetHome", "ListAttention", "ListPromotions", "ListRepoProblems", "ListServices"]);
});
