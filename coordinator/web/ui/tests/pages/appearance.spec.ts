import type { Page } from "@playwright/test";
import { IdentityService } from "@proto/identity_pb";
import { SecretService } from "@proto/secrets_pb";
import { TenantService } from "@proto/selfservice_pb";
import { MemberService, UserService } from "@proto/signin_pb";
import { checkAppearance, screenshots } from "../support/appearance";
import { commit, serviceBuild } from "../support/examples";
import type { Fleet } from "../support/fleet";
import { chooseFromMenu, expect, test } from "../support/test";

const desktop = { width: 1360, height: 820 };
const phone = { width: 390, height: 844 };

/** Fills a tenant with runs and settings, and returns the pages with a text that shows that each has loaded. */
async function populate(fleet: Fleet, page: Page, tenant: string): Promise<[name: string, path: string, loaded: string][]> {
  await fleet.api(IdentityService).createTenant({ id: tenant, grants: ["host_access"] });
  const user = `${tenant}-dev`;
  await page.request.get((await fleet.api(UserService).createSignInLink({ user })).url, { maxRedirects: 0 });
  await fleet.api(MemberService).setRoleBinding({ tenant, user, role: "admin" });
  const { secret: token } = await fleet.api(IdentityService).createToken({ tenant, user, role: "member" });
  await fleet.api(TenantService).setQuota({ tenant, limit: { runningSteps: 20, cpuMillis: 16_000n } });
  await fleet.api(SecretService).setSecret({
    tenant,
    name: "signing-key",
    protected: true,
    content: { case: "value", value: new TextEncoder().encode("an-example-value") },
  });

  await fleet.pushImage(`${tenant}/api`, "v1.4.0", "x".repeat(300_000));
  await fleet.pushImage(`${tenant}/tools/migrations`, "preview-of-a-branch-with-a-long-name", "{}", token);

  const pause = screenshots ? 0.5 : 0;
  const passed = await fleet.submit(tenant, serviceBuild(pause), { ...commit("main"), params: { suite: "smoke" } }, token);
  await fleet.finished(passed);
  const failed = await fleet.submit(tenant, serviceBuild(pause), commit("main"), token);
  await fleet.finished(failed);
  const waiting = await fleet.submit(
    tenant,
    { name: "fraud-model", steps: [{ id: "train", tags: { gpu: "a100" }, run: "true" }] },
    commit("retrain-on-q4-data", "5d".repeat(20)),
    token,
  );
  const blocked = await fleet.submit(
    tenant,
    { name: "release", steps: [{ id: "ship", block: "Ship 9f3c2ab4 to production?" }] },
    commit("main"),
    token,
  );

  const settings = `/tenants/${tenant}/settings`;
  return [
    ["run", `/runs/${failed}`, "5 lines"],
    ["run-details", `/runs/${failed}/steps/compile?view=details`, "cancel_signal"],
    ["run-graph", `/runs/${failed}/graph`, "Unit tests"],
    ["run-timeline", `/runs/${failed}/timeline`, "Unit tests"],
    ["run-artifacts", `/runs/${failed}/artifacts`, "out/api"],
    ["run-workflow", `/runs/${failed}/workflow`, "Resolved workflow"],
    ["run-compare", `/runs/${failed}/compare/${passed}`, "Parameter suite"],
    ["run-waiting", `/runs/${waiting}`, "gpu"],
    ["run-blocked", `/runs/${blocked}`, "Who can approve"],
    ["home", "/", "First failure"],
    ["workflow", `/workflows/${tenant}?repository=acme/payments&name=build`, "Slowest steps"],
    ["runs", "/runs", "The runs of all your tenants"],
    ["tenant", `/tenants/${tenant}`, "of 2 runs"],
    ["images", `/tenants/${tenant}/images`, "v1.4.0"],
    ["start", `/tenants/${tenant}/new`, "What to print"],
    ["repositories", settings, "No linked repositories"],
    ["secrets", `${settings}/secrets`, "signing-key"],
    ["members", `${settings}/members`, "Added"],
    ["tokens", `${settings}/tokens`, "Never"],
    ["pools", `${settings}/agents`, "All tenants"],
    ["quota", `${settings}/quota`, "of 20"],
    ["queue", "/fleet", "fraud-model"],
    ["agents", "/fleet/agents", "pool=default"],
    ["cluster", "/fleet/cluster", "Up to date"],
    ["audit", "/audit", "run.create"],
    ["account", "/account", "No personal tokens"],
    ["device", "/device?code=ABCD-EFGH-JKMN-PQRS", "Approve only"],
    ["not-found", "/runs/none", "Run not found"],
    ["signin", "/signin?error=denied", "was declined"],
  ];
}

const variants = [
  { tenant: "payments", colorScheme: "light", viewport: desktop },
  { tenant: "checkout", colorScheme: "dark", viewport: phone },
  ...(screenshots
    ? ([
        { tenant: "billing", colorScheme: "dark", viewport: desktop },
        { tenant: "ledger", colorScheme: "light", viewport: phone },
      ] as const)
    : []),
] as const;

for (const { tenant, colorScheme, viewport } of variants) {
  const variant = `${colorScheme}-${viewport === phone ? "phone" : "desktop"}`;
  test(`every page is accessible and fits the screen: ${variant}`, async ({ page, fleet }) => {
    test.slow();
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    const pages = await populate(fleet, page, tenant);
    await page.goto(pages[0]?.[1] ?? "");
    await chooseFromMenu(page, "More run actions", "Retry with changes");
    await expect(page.getByLabel("suite")).toBeVisible();
    await checkAppearance(page, `${variant}-dialog`);
    await page.keyboard.press("Escape");
    await page.getByRole("heading", { level: 2 }).first().click(); // no focus ring in the screenshots
    for (const [name, path, loaded] of pages) {
      await page.evaluate((url) => history.pushState(null, "", url), path); // much faster than loading the page and axe again
      await expect(page.getByRole("main")).toContainText(loaded);
      await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
      await checkAppearance(page, `${variant}-${name}`);
    }
  });
}
