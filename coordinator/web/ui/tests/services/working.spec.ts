import { get } from "node:http";
import type { Page } from "@playwright/test";
import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService, HostingService } from "@proto/hosting_pb";
import { SecretService } from "@proto/secrets_pb";
import { checkBothWidths } from "../support/appearance";
import { busybox } from "../support/shop";
import { button, expect, submitDialog, test } from "../support/test";

test.use({ docker: true });

/** Its health check passes, and /cgi-bin/pay always fails. */
const serviceYaml = (version: string, more = "") => `
service: till
deploy:
  command: |
    mkdir -p /www/cgi-bin && echo ok > /www/index.html
    printf '#!/bin/sh\\nprintf "Status: 500 Failed\\\\r\\\\n\\\\r\\\\n"' > /www/cgi-bin/pay && chmod +x /www/cgi-bin/pay
    exec httpd -f -p 8080 -h /www
  port: 8080
  env: { VERSION: ${version} }
  secrets: [api-key]
  health: { http: /, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
  ${more}
`;

/** Node.js does not resolve the names below localhost. */
function request(url: URL): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const options = { host: "127.0.0.1", port: url.port, path: url.pathname, headers: { host: url.host } };
    get(options, (response) => resolve(response.resume().statusCode)).on("error", reject);
  });
}

async function checkBothThemes(page: Page, name: string) {
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    await checkBothWidths(page, `${colorScheme}-${name}`);
  }
}

test("the pages say whether a service works, and which secrets it runs", async ({ page, fleet, tenant, signIn }) => {
  test.setTimeout(400_000);
  const target = { tenant, environment: "live", service: "till" };
  const show = async () => (await fleet.api(HostingService).getService(target)).service;
  const openPromotions = () => fleet.cli("promotion", "ls", "--tenant", tenant, "--open", "-o", "name");
  const deploy = async (text: string, phase: string) => {
    const { deployment } = await fleet.api(DeployService).deploy({ tenant, environment: "live", serviceYaml: text, image: busybox() });
    const read = () => fleet.api(HostingService).getDeployment({ ...target, number: deployment?.number });
    await expect.poll(async () => (await read()).deployment?.phase, { timeout: 90_000 }).toBe(phase);
    await expect.poll(openPromotions).toBe("");
  };
  const value = new TextEncoder().encode("the-first-key");
  await fleet.api(EnvironmentService).createEnvironment({ name: "live", settings: { tier: "development" } });
  await fleet.api(SecretService).setSecret({ tenant, name: "api-key", content: { case: "value", value } });
  await deploy(serviceYaml("one"), "succeeded");
  await deploy(serviceYaml("two"), "succeeded");
  const url = (await show())?.url ?? "";
  const card = page.getByRole("list", { name: "Pipeline" }).getByRole("listitem", { name: "live" });
  await signIn("admin");

  await test.step("the card is green until requests fail", async () => {
    expect(await request(new URL("/", url))).toBe(200);
    await page.goto("/services/till");
    await expect(card.getByRole("img", { name: /^Requests, at most/ })).toBeVisible({ timeout: 90_000 });
    await expect(card).toHaveClass(/tone-success/);
    for (let i = 0; i < 20; i++) expect(await request(new URL("/cgi-bin/pay", url))).toBe(500);
    await expect(card).toContainText("of requests are failing", { timeout: 90_000 });
    await expect(card).toHaveClass(/tone-danger/);
    await expect(card).not.toContainText("Verified");
    await checkBothThemes(page, "failing-card");
  });

  await test.step("the lists and the CLI show the same verdict", async () => {
    expect(await show()).toMatchObject({ state: "healthy", verdict: { state: "failing" } });
    expect(fleet.cli("service", "ls", "--tenant", tenant)).toMatch(/till +live +\S+ +failing /);
    await page.goto("/services");
    await expect(page.getByRole("row", { name: "till" })).toContainText("Failing");
    await checkBothThemes(page, "failing-list");
    await page.goto("/");
    await expect(page.getByRole("listitem").filter({ hasText: "till is failing in live with r2" })).toContainText(
      /\d+% of requests are failing/,
    );
    await checkBothThemes(page, "failing-home");
  });

  await test.step("the tabs fit in one row, and released URLs still open their page", async () => {
    await page.goto("/services/till/environments/live/config");
    const nav = page.getByRole("navigation", { name: "Service" });
    await expect(nav.getByTitle("More pages")).toContainText("Configuration");
    await page.setViewportSize({ width: 390, height: 800 });
    expect(await nav.evaluate((element) => element.scrollWidth - element.clientWidth)).toBe(0);
    await nav.getByTitle("More pages").click();
    await page.getByRole("menuitemradio", { name: "Logs" }).click();
    await expect(page).toHaveURL(/\/environments\/live\/logs$/);
    await page.setViewportSize({ width: 1360, height: 820 });
  });

  await test.step("the secret's page names the service that lacks the new version, and restarts it", async () => {
    await page.goto(`/tenants/${tenant}/settings/secrets`);
    await button(page, "Replace api-key").click();
    await submitDialog(page, "Save", { Value: "the-second-key" });
    await expect(page.getByRole("main")).toContainText("till in live runs version 1 of api-key instead of version 2");
    await checkBothWidths(page, "outdated-secret");
    expect(await request(new URL("/cgi-bin/pay", url))).toBe(500);
    await page.goto("/services/till/environments/live");
    await expect(page.getByRole("region", { name: "Overview" })).toContainText(/Failing.*% of requests are failing/);
    await checkBothThemes(page, "failing-environment");
    await button(page, "Restart").click();
    await submitDialog(page, "Restart");
    await expect(page.getByText("Older secret versions still run")).toBeHidden({ timeout: 90_000 });
  });

  await test.step("a rollback asks which secrets to run", async () => {
    await button(page, "Roll back").click();
    const dialog = page.getByRole("dialog");
    await expect(dialog.getByLabel("Previous secrets")).toHaveAccessibleDescription(/r2 with version 1 of api-key/i);
    await expect(dialog.getByLabel("Current secrets")).toBeChecked();
    await expect(dialog).toContainText("+ env.VERSION: one");
    await checkBothWidths(page, "rollback-secrets");
    await submitDialog(page, "Roll back");
    await expect.poll(async () => (await show())?.release, { timeout: 90_000 }).toBe("r1");
    expect((await show())?.verdict?.state, "the errors of r2 count against r1").not.toBe("failing");
    expect((await show())?.outdatedSecrets).toEqual([]);
  });

  await test.step("the verdict recovers with the requests", async () => {
    const verdict = async () => {
      await request(new URL("/", url));
      return (await show())?.verdict?.state;
    };
    await expect.poll(verdict, { timeout: 90_000 }).toBe("healthy");
    await expect(page.getByRole("status", { name: "Service state" })).toHaveText("Healthy");
  });

  await test.step("a failed migration's output keeps its lines", async () => {
    await expect.poll(openPromotions).toBe("");
    await deploy(serviceYaml("three", `before: "echo applying 0042; echo 'ERROR: no such column'; exit 1"`), "failed");
    await page.goto("/");
    await expect(page.getByRole("group", { name: "Output" })).toContainText("applying 0042\nERROR: no such column");
    await checkBothWidths(page, "failed-migration");
  });

  await test.step("the list of agents shows what they host", async () => {
    await page.goto("/fleet/agents");
    await expect(page.getByRole("cell", { name: /\d instance/ })).toBeVisible();
    await checkBothWidths(page, "agents-hosting");
  });
});
