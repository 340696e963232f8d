import type { Page } from "@playwright/test";
import { RunService } from "@proto/api_pb";
import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService } from "@proto/hosting_pb";
import { RepoService } from "@proto/repos_pb";
import { checkAppearance } from "../support/appearance";
import { busybox, Shop } from "../support/shop";
import { button, expect, logLines, openPage, submitDialog, test } from "../support/test";

test.use({ docker: true });

const policy = `policy: production
description: One approval for production
applies: { tier: production }
promote:
  from: [beta]
  approvals: { count: 1 }
`;
const reviewPolicy = `policy: review
review: { approvals: 1, checks: [build] }
`;
const title = "Greet <b>returning</b> customers";
const service = "/services/storefront";

const desktop = { width: 1360, height: 820 };
const phone = { width: 390, height: 844 };

/** Checks the page on a phone in the dark theme and on a desktop in the light one. */
async function check(page: Page, name: string) {
  await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
  const variants = [
    ["dark", phone],
    ["light", desktop],
  ] as const;
  for (const [colorScheme, viewport] of variants) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    await expect(button(page, "Menu").or(page.getByRole("dialog"))).toHaveCount(viewport === phone || name.endsWith("dialog") ? 1 : 0);
    await checkAppearance(page, `${colorScheme}-${viewport === phone ? "phone" : "desktop"}-${name}`);
  }
}

/** Navigates without loading the page and axe again. */
const go = (page: Page, path: string) => page.evaluate((url) => history.pushState(null, "", url), path);
const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
const link = (page: Page, name: string) => page.getByRole("link", { name, exact: true });
const stage = (page: Page, name: string) => page.getByRole("list", { name: "Pipeline" }).getByRole("listitem", { name });

/** Opens a page of a service that has no tab of its own. */
async function more(page: Page, name: string) {
  await page.getByTitle("More pages").click();
  await page.getByRole("menuitemradio", { name, exact: true }).click();
}

test("a change goes from a pull request to production and is rolled back", async ({ page, fleet, tenant, signIn }) => {
  test.setTimeout(900_000);
  await signIn("admin");
  await page.goto("/services");
  await expect(page.getByRole("main")).toContainText("No services yet");
  const shop = new Shop(fleet, tenant);
  try {
    await shop.start();

    await test.step("an admin adds policies, and an invalid one is refused with its position", async () => {
      await openPage(page, "Changes", "Policies");
      await button(page, "Add policy").click();
      await page.getByLabel("Policy file").fill(policy.replace("approvals", "aprovals"));
      await button(page, "Apply").click();
      await expect(page.getByRole("dialog").getByRole("alert")).toContainText("policy.yaml:6:3");
      await submitDialog(page, "Apply", { "Policy file": policy });
      await expect(region(page, "Version 1")).toContainText("count: 1");
      await shop.addService();
      await check(page, "policy");
      await openPage(page, "Changes", "Policies");
      await button(page, "Add policy").click();
      await page.getByLabel("Policy file").fill(reviewPolicy);
      await button(page, "Apply").click();
      await expect(page.getByRole("dialog")).toContainText("the review policies of main change");
      await submitDialog(page, "Apply with these effects");
      await openPage(page, "Changes", "Policies");
      await expect(page.getByRole("row", { name: "Merging" })).toContainText("review");
      await check(page, "policies");
    });

    await test.step("the first release passes beta and is approved on the home page", async () => {
      await go(page, service);
      await expect(stage(page, "beta")).toContainText("Verified");
      await expect(stage(page, "prod")).toContainText("Needs approval");
      await shop.propose(title, "welcome-back");
      await link(page, "Home").click();
      await expect(region(page, "Needs attention")).toContainText("r1 needs approval for prod");
      await check(page, "home-approval");
      await button(page, "Approve").click();
      await submitDialog(page, "Approve");
      // The peer stock is never deployed.
      await expect(region(page, "Broken in production").getByRole("listitem")).toHaveText([/cannot call a peer in prod/]);
      await expect(region(page, "Needs attention").getByRole("listitem")).toHaveText([/cannot call a peer in beta/]);
    });

    await test.step("a pull request shows its conditions and sandbox until it is merged", async () => {
      await openPage(page, "Changes", "Pull requests");
      await link(page, title).click();
      await expect(region(page, "Sandboxes")).toContainText("Ready");
      await expect(region(page, "Conditions").getByRole("img", { name: "Not met" })).toHaveCount(1);
      await check(page, "pull");
      await button(page, "Priority").click();
      await submitDialog(page, "Set priority", { Priority: "high" });
      await expect(page.getByRole("main")).toContainText(/Priority\s*high/);
      await button(page, "Pause queue").click();
      await submitDialog(page, "Pause", { Reason: "<b>freeze</b>" });
      await expect(page.getByText("paused the merge queue of main")).toContainText("<b>freeze</b>");
      await check(page, "pull-paused");
      await link(page, "storefront pr-1").click();
      await link(page, "Logs").click();
      await expect(logLines(page)).toContainText("serving welcome-back");
      await openPage(page, "Changes", "Pull requests");
      await button(page, "Resume").click();
      await submitDialog(page, "Resume");
      await expect(page.getByText("paused the merge queue")).toHaveCount(0);
      await expect(page.getByRole("row", { name: title })).toContainText(/High priority.*0 of 1 approving reviews/);
      await shop.approveAndMerge();
      await check(page, "pulls");
      await go(page, `/pulls/${shop.link}/1`);
      await expect(page.getByRole("status", { name: "Merge state" })).toHaveText("Merged");
    });

    await test.step("the inbox shows what will ship, and a rejected release can be promoted again", async () => {
      await openPage(page, "Changes", "Approvals");
      await expect(page.getByRole("region", { name: "to prod" })).toContainText(title);
      await expect(link(page, "#1")).toHaveAttribute("href", /\/acme\/shop\/pulls\/1$/);
      await expect(region(page, "storefront r3 to prod").getByText(title)).toHaveCount(1);
      await expect(link(page, "Verifying run")).toBeHidden();
      await page.getByText(/gates? (is|are) met/).click();
      await expect(link(page, "Verifying run")).toHaveAttribute("href", /^\/runs\//);
      await expect(page.getByText("+ env.GREETING")).toBeVisible();
      await expect(page.getByText("+ commit:")).toBeHidden();
      await check(page, "approvals");
      await link(page, "Services").click();
      await expect(page.getByRole("row", { name: "storefront" })).toContainText("needs approval");
      await check(page, "services");
      await link(page, "storefront").click();
      await expect(stage(page, "prod")).toContainText("Needs approval");
      await expect(stage(page, "beta").getByRole("link", { name: "storefront.beta.localhost" })).toBeVisible();
      await expect(page.getByText("verified in beta")).toHaveCount(1);
      await expect(page.getByRole("list", { name: "Calls" })).toContainText(/stock\s*Not deployed/);
      await check(page, "pipeline");
      await button(page, "Reject").click();
      await submitDialog(page, "Reject", { Reason: "not during the sale" });
      await expect(stage(page, "prod")).toContainText("Rejected");
      await expect(page.getByRole("region", { name: "Next for prod" })).toContainText(title);
      await button(page, "Promote").click();
      await expect(page.getByRole("dialog")).toContainText("To clear it");
      await check(page, "promote-dialog");
      await submitDialog(page, "Promote");
      await expect(page.getByRole("main")).toContainText("You cannot approve it");
      const user = await signIn("admin");
      await page.reload();
      await button(page, "Approve").click();
      await expect(page.getByRole("dialog")).toContainText("+ env.GREETING: welcome-back");
      await submitDialog(page, "Approve", { Note: "the sale has ended" });
      await expect(page.getByRole("status", { name: "Promotion state" })).toHaveText("Succeeded");
      await expect(region(page, "Approved by")).toContainText(user);
      await check(page, "promotion");
      await region(page, "Details").getByTitle("Trace").click();
      await expect(page.getByRole("main")).toContainText("Pull request merged");
      await expect(page.getByRole("main")).toContainText("the sale has ended");
      await expect(region(page, "Summary")).toContainText(new RegExp(`Reviewed by\\s*\\w+Approved by\\s*${user} for storefront in prod`));
      await expect(region(page, "Summary")).toContainText("storefront in prod, as r3");
      await check(page, "commit");
      await go(page, `/pulls/${shop.link}/1`);
      await expect(region(page, "Summary")).toContainText(`${user} for storefront in prod`);
      await go(page, `${service}/environments/prod/history`);
      await expect(page.getByRole("row", { name: "Deployment 2" })).toContainText(`Approved by ${user}`);
      await expect(page.getByRole("row", { name: "Deployment 2" }).getByText(title)).toHaveCount(1);
    });

    await test.step("the service page shows logs and changes, and rolls back", async () => {
      await go(page, `${service}/environments/beta`);
      await expect(region(page, "Overview")).toContainText("1 of 1 healthy");
      await check(page, "instances");
      await link(page, "Logs").click();
      await expect(logLines(page)).toContainText("<img src=x onerror=alert(1)>");
      await button(page, "Roll back").click();
      await expect(page.getByRole("dialog")).toContainText(/- env.GREETING: welcome-back\s*\+ env.GREETING: hello.*Gates/s);
      await expect(page.getByLabel("Break glass")).toHaveCount(0);
      await check(page, "rollback-dialog");
      await submitDialog(page, "Roll back", { Reason: "wrong greeting" });
      await expect(logLines(page)).toContainText(/serving welcome-back.*serving hello/s);
      await expect(region(page, "Overview").getByRole("heading", { level: 2 })).toHaveText("r1");
      await expect(button(page, "Roll back")).toBeDisabled();
      await expect(button(page, "Roll back")).toHaveAccessibleDescription(/no earlier good deployment/);
      await check(page, "logs");
      await link(page, "History").click();
      await link(page, "Deployment 3").click();
      await expect(region(page, "Changes in deployment 3")).toContainText("env.GREETING");
      await check(page, "history");
      await link(page, "Monitoring").click();
      await expect(region(page, "Memory").getByRole("img", { name: /at most: \d/ })).toContainText("Deployment 1");
      await check(page, "monitoring");

      await more(page, "Configuration");
      await page.getByLabel("Compare with").selectOption("prod");
      await expect(page.getByRole("row", { name: "env.GREETING" })).toHaveText(/hello\s*welcome-back/);
    });

    await test.step("the home page leads to a failed verification, and resumes the pipeline with the fix", async () => {
      const attention = region(page, "Needs attention");
      await link(page, "Home").click();
      await expect(attention).toContainText("beta is on hold");
      await expect(attention.getByRole("button")).toHaveCount(0);
      await shop.push("Try a new greeting", "broken");
      await attention.getByRole("button", { name: "Resume with" }).click();
      await submitDialog(page, "Resume");
      await link(page, "Home").click();
      await expect(attention).toContainText("failed in beta and was rolled back");
      await expect(attention).toContainText("Try a new greeting");
      await expect(attention).not.toContainText(/[0-9a-z]{26}|`/, { useInnerText: true });
      await check(page, "home-failure");
      await link(page, "Open the failed run").click();
      await button(page, "Retry failed").click();
      await check(page, "retry-dialog");
      await submitDialog(page, "Retry");
      await expect(page.getByRole("main")).toContainText("retry of promotion");
      await expect(page.getByRole("status", { name: "Promotion state" })).toHaveText("Rolled back");
      await expect(button(page, "Retry")).toBeEnabled();
      await link(page, "storefront").click();
      await expect(region(page, "Latest releases").getByRole("row", { name: "Try a new greeting" })).toContainText("Rolled back");
      await expect(page.getByRole("button", { name: /Promote|Resume/ })).toHaveCount(0);
      await check(page, "pipeline-failure");
      await region(page, "Builds").getByRole("row", { name: "Try a new greeting" }).getByRole("link").first().click();
      await expect(page.getByRole("main")).toContainText(/Built storefront r\d+, which was rolled back in beta/);

      await shop.push("Restore the greeting", "hello-again", ["smtp"]);
      await link(page, "Home").click();
      await expect(button(page, "Try again")).toHaveAccessibleDescription(/smtp is missing/);
      await check(page, "home-secret");
      await button(page, "Set secret smtp").click();
      await submitDialog(page, "Save", { Value: "smtp://mail.test" });
      await button(page, "Try again").click();
      await submitDialog(page, "Promote");
      await expect(page.getByRole("status", { name: "Promotion state" })).toHaveText("Succeeded");
      await go(page, service);
      await expect(stage(page, "beta")).toContainText("Restore the greeting");
      await expect(stage(page, "beta")).not.toContainText("On hold");
      await expect(region(page, "Running in prod")).toContainText(/smtp\s*Missing/);
    });

    await test.step("a blocked release counts as a failed change", async () => {
      await link(page, "Releases").click();
      await page
        .getByRole("row", { name: /Rolled back.*Serving/ })
        .getByRole("button")
        .click();
      await page.getByRole("menuitem", { name: "Block" }).click();
      await submitDialog(page, "Block", { Reason: "greets strangers" });
      await expect(page.getByRole("row", { name: /Rolled back.*Serving/ })).toContainText("greets strangers");
      await button(page, "Dismiss").click();
      await check(page, "releases");
      await more(page, "Delivery metrics");
      await expect(region(page, "Deployment frequency")).toContainText("2 in total");
      await expect(region(page, "Change failure rate")).toContainText("50%");
      await check(page, "metrics");
    });

    await test.step("the map shows calls and releases, and the runs of a commit are grouped", async () => {
      await go(page, "/map/beta");
      const calls = region(page, "Calls between services");
      await expect(calls).toContainText("storefront calls stock");
      await expect(calls.getByRole("link", { name: "storefront" })).toContainText(/r\d · \d of \d healthy/);
      await check(page, "map");
      await go(page, `/tenants/${tenant}`);
      const verified = page.getByRole("list", { name: /^Runs of/ }).filter({ hasText: /smoke#\d+\s*storefront in beta/ });
      await expect(verified.first()).toContainText(/build#\d+\s*storefront/);
      await check(page, "grouped-runs");
      const pushed = (await fleet.api(RunService).listRuns({ tenant })).runs.find(({ createdBy }) => createdBy.includes("/"));
      await go(page, `/tenants/${tenant}?author=${pushed?.createdBy.split("/")[1] ?? "none"}`);
      await expect(verified).toHaveCount(0);
      await expect(page.locator(`a[href="/runs/${pushed?.id ?? ""}"]`)).toBeVisible();
    });

    await test.step("a run shows the promotion of its deploy step", async () => {
      const { run } = await fleet.api(RepoService).runRepo({ tenant, repo: "acme/shop", workflow: "preview.yaml" });
      await go(page, `/runs/${run?.id ?? ""}/steps/ship`);
      await expect(page.getByRole("region", { name: "to beta" })).toContainText("Gates");
      await check(page, "run-deploy");
      await go(page, `/runs/${run?.id ?? ""}/steps/integration?view=details`);
      await expect(region(page, "Service containers")).toContainText("db");
    });

    await test.step("a secret is limited to an environment", async () => {
      await go(page, `/tenants/${tenant}/settings/secrets`);
      for (const environment of ["", "prod"]) {
        await button(page, "Add secret").click();
        await submitDialog(page, "Save", { Name: "db-url", Value: `postgres://db/${environment}`, Environment: environment });
      }
      await expect(page.getByRole("row", { name: "db-url" })).toHaveText([/All trusted runs/, /Environment prod/]);
      await button(page, "Remove db-url of prod").click();
      await submitDialog(page, "Remove");
      await expect(page.getByRole("row", { name: "db-url" })).toHaveText([/All trusted runs/]);
    });

    await test.step("a secret is limited to a repository", async () => {
      const { repos } = await fleet.api(RepoService).listRepos({ tenant });
      const repo = repos[0]?.name ?? "";
      await button(page, "Add secret").click();
      await submitDialog(page, "Save", { Name: "db-url", Value: "postgres://db/own", Repository: repo });
      await expect(page.getByRole("row", { name: "db-url" }).last()).toContainText(`of ${repo}`);
      await check(page, "repository-secret");
      await button(page, `Remove db-url of ${repo}`).click();
      await submitDialog(page, "Remove");
      await expect(page.getByRole("row", { name: "db-url" })).toHaveCount(1);
    });

    await test.step("an admin releases what a guarded service has asked for", async () => {
      const serviceYaml =
        "{ service: ledger, deploy: { port: 80, hosts: [ledger.example.test] }, environments: { beta: { approvals: 1 } } }";
      // The release that was blocked above has the busybox image. This one only waits for its approval.
      const image = `sha256:${"0".repeat(64)}`;
      await fleet.api(DeployService).deploy({ tenant, environment: "beta", serviceYaml, image });
      await link(page, "Ownership").click();
      const row = page.getByRole("row", { name: "ledger.example.test" });
      await expect(row).toContainText("ledger in beta");
      await check(page, "ownership");
      await button(page, "Release ledger.example.test").click();
      await submitDialog(page, "Release");
      await expect(row).toBeHidden();
      await button(page, "Assign image tag").click();
      await expect(page.getByRole("dialog").getByRole("option")).not.toHaveCount(0);
      await submitDialog(page, "Assign", { Tag: "base:stable" });
      await expect(page.getByRole("dialog")).toBeHidden();
    });
  } finally {
    await shop.stop();
  }
});

test("a rollout shows its progress and can be canceled, but not by a viewer", async ({ page, fleet, tenant, signIn }) => {
  await fleet.api(EnvironmentService).createEnvironment({ name: "lab", settings: { tier: "development" } });
  const serviceYaml = `service: worker\ndeploy: { command: [sleep, "600"], health: { command: "false", deadline: 10m }, stop: { signal: SIGKILL } }`;
  await fleet.api(DeployService).deploy({ tenant, environment: "lab", serviceYaml, image: busybox() });
  await signIn("viewer");
  await page.goto("/services/worker/environments/lab");
  await expect(region(page, "Rollout").locator("[aria-current]")).toHaveText("Replace instances");
  await expect(region(page, "Overview").getByRole("button")).toHaveCount(0);
  await expect(page.getByRole("main").getByRole("button")).toHaveText(["lab", /More/]);
  await signIn("member");
  await page.reload();
  await expect(region(page, "Rollout")).toContainText("0 of 1 new instance healthy");
  await check(page, "rollout");
  await button(page, "Cancel rollout").click();
  await submitDialog(page, "Cancel rollout", { Reason: "wrong health check" });
  await expect(region(page, "Overview")).toContainText("Deployment 1 of r1 was canceled");
});
