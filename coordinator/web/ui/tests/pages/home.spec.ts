import type { Page } from "@playwright/test";
import { IdentityService } from "@proto/identity_pb";
import { checkEveryVariant } from "../support/appearance";
import { commit } from "../support/examples";
import { button, expect, openPage, test } from "../support/test";

const source = (repository: string, branch = "main") => ({ ...commit(branch), repo: `https://git.example.com/acme/${repository}.git` });
const skipped = [{ id: "a", skip: "not needed", run: "true" }];
const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

/** Loads Home, and returns its distinct calls. A call that polls counts once. */
async function callsOfHome(page: Page, rows: number): Promise<string[]> {
  await page.goto("about:blank");
  const calls = new Set<string>();
  let refreshes = 0;
  await page.route("**/slipway.v1.*/*", (route) => {
    const method = route.request().url().split("/").at(-1) ?? "";
    const body = method === "ListAttention" ? "" : (route.request().postDataBuffer()?.toString("hex") ?? "");
    calls.add(`${method} ${body}`);
    if (method === "GetHome" && body) refreshes++;
    return route.continue();
  });
  await page.goto("/");
  await expect(region(page, "Workflows").getByRole("listitem")).toHaveCount(rows);
  await expect(region(page, "Services")).toContainText("Nothing is deployed yet");
  await expect.poll(() => refreshes).toBeGreaterThan(1);
  await page.unrouteAll({ behavior: "ignoreErrors" });
  return [...calls].sort();
}

test("Home has a row for each of 40 workflows, with the broken one first, and makes no call for a row", async ({
  page,
  fleet,
  tenant,
  signIn,
}) => {
  await fleet.api(IdentityService).createTenant({ id: `${tenant}-other`, grants: ["host_access"] });
  await fleet.submit(`${tenant}-other`, { name: "confidential", steps: skipped }, source("repo-0"));
  for (const run of ["true", "false", "false"]) {
    await fleet.finished(await fleet.submit(tenant, { name: "release", steps: [{ id: "package", run }] }, source("repo-9")));
  }
  await signIn("viewer");
  const withOne = await callsOfHome(page, 1);
  for (let i = 0; i < 39; i++) {
    const name = ["ci", "lint", "nightly", "release"][Math.floor(i / 10)];
    await fleet.submit(tenant, { name, steps: skipped }, source(`repo-${i % 10}`));
  }
  expect(await callsOfHome(page, 40)).toEqual(withOne);

  const rows = region(page, "Workflows").getByRole("listitem");
  await expect(rows.first()).toHaveText(/release acme\/repo-9\s*2 failures in a row on main.*package: exit code 1.*33%/);
  await expect(rows.first().getByRole("group", { name: "Last 3 runs: 1 passed, 2 failed" }).getByRole("link")).toHaveCount(3);
  await expect(page.getByText("confidential")).toHaveCount(0);
  await checkEveryVariant(page, "home-workflows", () => expect(rows.first()).toBeInViewport({ ratio: 1 }));
  await page.getByLabel("Filter workflows").fill("lint repo-3");
  await expect(rows).toHaveText([/lint acme\/repo-3/]);
  await page.getByLabel("Filter workflows").clear();
  await page.setViewportSize({ width: 390, height: 800 });
  await button(page, "Show all 40 workflows").click();
  await expect(rows).toHaveCount(40);
});

test("a workflow's page has its branches, its trend, and its slowest and flakiest steps", async ({ page, fleet, tenant, signIn }) => {
  const fixed = fleet.gate();
  const steps = [
    { id: "compile", run: "true" },
    { id: "browser", run: fixed.isOpen },
  ];
  const flaky = await fleet.finished(await fleet.submit(tenant, { steps }, source("shop")));
  await fleet.finished(await fleet.submit(tenant, { steps }, source("shop", "discounts")));
  await fleet.finished(await fleet.submit(tenant, { steps: [{ id: "foreign", run: "true" }] }, source("blog", "drafts")));
  fixed.open();
  fleet.cli("runs", "retry", flaky.id, "--failed");
  await expect.poll(async () => (await fleet.finished(flaky.id)).state).toBe("passed");
  await signIn("viewer");
  await page.goto(`/runs/${flaky.id}`);
  await page.getByRole("heading", { level: 1 }).getByRole("link", { name: "ci", exact: true }).click();

  await expect(region(page, "Branches").getByRole("listitem")).toHaveText([/^main.*100%/, /^discounts.*browser: exit code 1.*0%/]);
  await expect(page.getByRole("main")).toContainText("50% of 2 runs");
  await expect(region(page, "Slowest steps").getByRole("listitem")).toHaveCount(2);
  await expect(region(page, "Slowest steps")).not.toContainText("foreign");
  await expect(region(page, "Flakiest steps").getByRole("listitem")).toHaveText([/browser\s*1 of 2 runs/]);
  await expect(region(page, "Flakiest steps").getByRole("link")).toHaveAttribute("href", `/runs/${flaky.id}`);
  await checkEveryVariant(page, "workflow");
  await region(page, "Branches").getByRole("link", { name: "discounts", exact: true }).click();
  await expect(page.getByRole("main")).toContainText("0% of 1 run");
  await expect(region(page, "Latest runs").getByRole("listitem")).toHaveText([/discounts/]);

  await page.goto(`/tenants/${tenant}?workflow=ci`);
  await page.getByText("2 workflows are named ci").click();
  await page.getByRole("link", { name: "ci of acme/blog" }).click();
  await expect(page.getByRole("main")).toContainText("100% of 1 run");
  await page.goto(`/workflows/${tenant}-absent?name=ci`);
  await expect(page.getByText("Workflow not found")).toBeVisible();
});

test("five items lead to every page, and released URLs keep working", async ({ page, fleet, tenant, signIn }) => {
  test.slow();
  const run = await fleet.finished(await fleet.submit(tenant, { steps: [{ id: "a", run: "true" }] }));
  await signIn("admin");
  await page.goto("/");
  const main = page.getByRole("navigation", { name: "Main" });
  await expect(main.locator("a, button")).toHaveText(["Home", "Runs", "Services", "Changes", "Fleet"]);
  const pages = [
    ["/runs", "Runs", "Runs", "Runs"],
    ["/usage", "Runs", "Usage", "Usage"],
    ["/services", "Services", "Services", "Services"],
    ["/map", "Services", "Map", "Service map"],
    ["/approvals", "Changes", "Approvals", "Approvals"],
    ["/pulls", "Changes", "Pull requests", "Pull requests"],
    ["/policies", "Changes", "Policies", "Policies"],
    ["/audit", "Changes", "Audit", "Audit log"],
  ] as const;
  const heading = page.getByRole("heading", { level: 1 });
  for (const [path, item, tab, title] of pages) {
    await openPage(page, item, tab);
    await expect(page).toHaveURL(path);
    await page.reload();
    await expect(heading).toHaveText(title);
    await expect(main.locator("[aria-current]")).toHaveText(item);
  }
  await page.getByRole("button", { name: /^Account of/ }).click();
  await page.getByRole("menuitemradio", { name: tenant }).click();
  await expect(heading).toHaveText(tenant);

  const tabs = page.getByRole("navigation", { name: "Run", exact: true });
  await page.goto(`/runs/${run.id}`);
  await expect(tabs.getByRole("link")).toHaveText([/Steps/, "Graph", "Timeline", "Workflow", "Compare"]);
  for (const tab of ["Tests", "Annotations", "Artifacts"]) {
    await page.goto(`/runs/${run.id}/${tab.toLowerCase()}`);
    await expect(tabs.locator("[aria-current]")).toHaveText(tab);
    await expect(page.getByRole("main")).toContainText(/No (test|annotation|artifact)/);
  }
});

test("a phone folds the filters, and counts those in use", async ({ page, fleet, tenant, signIn }) => {
  await fleet.submit(tenant, { steps: skipped }, source("shop"));
  await signIn("viewer");
  await page.goto("/runs?branch=main");
  const rows = page.getByRole("main").getByRole("listitem");
  await checkEveryVariant(page, "runs-filters", async (phone) => {
    await expect(page.getByLabel("Branch")).toHaveCount(phone ? 0 : 1);
    await expect(page.getByLabel("Commit", { exact: true })).toHaveCount(0);
    await expect(rows.first()).toBeInViewport({ ratio: 1 });
  });
  await page.setViewportSize({ width: 390, height: 800 });
  await button(page, "Filters 1").click();
  await page.getByLabel("Commit", { exact: true }).fill("ffff");
  await expect(page.getByText("No run matches")).toBeVisible();
  await expect(button(page, "Filters 2")).toBeVisible();
});

test("Fleet charts capacity against demand", async ({ page, fleet, tenant, signIn }) => {
  const run = await fleet.submit(tenant, { steps: [{ id: "train", run: "true", tags: { gpu: "a100" }, shards: 3 }] });
  await signIn("viewer");
  await page.goto("/fleet");
  await expect(
    page.getByRole("img", { name: /running and (?!0 )[\d.]+ waiting on average, with (?!0 )[\d.]+ slot/ }).first(),
  ).toBeVisible();
  await checkEveryVariant(page, "capacity");
  fleet.cli("runs", "cancel", run);
});
