import { get } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { Browser, Locator, Page } from "@playwright/test";
import { checkAppearance, screenshots } from "../support/appearance";
import { Fleet } from "../support/fleet";
import { password } from "../support/gitea";
import { publishBusybox, Team } from "../support/team";
import { test as base, button, expect, logLines, openPage, shieldScripts, submitDialog } from "../support/test";

// The story starts with a cluster that no other test has used.
const test = base.extend<{ team: Team }>({
  fleet: [
    async ({ docker }, use) => {
      const fleet = new Fleet(docker);
      await fleet.start();
      await use(fleet);
      await fleet.stop();
    },
    { scope: "worker", timeout: 120_000 },
  ],
  // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern
  team: async ({}, use) => {
    const team = new Team();
    await use(team);
    await team.gitea.stop();
  },
});
test.use({ docker: true });

const busybox = "registry.slipway.internal/shop/busybox:1.37";
const dockerfile = `FROM ${busybox}
COPY index.html /www/
EXPOSE 8080
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
`;
const storefront = {
  Dockerfile: dockerfile,
  "index.html": "Hello, world",
  ".slipway/service.yaml": `service: storefront
build: .
deploy: { port: 8080, health: { http: /, interval: 200ms, healthy_after: 0 } }
verify: smoke
pipeline: [beta, prod]
`,
  ".slipway/smoke.yaml": `timeout: 5m
steps:
  - id: probe
    runs_in: environment
    image: ${busybox}
    checkout: false
    run: wget -qO- http://storefront | tee /dev/stderr | grep Hello
`,
};
const policy = `policy: production
applies: { tier: production }
promote:
  from: [beta]
  approvals: { count: 1, not: [author] }
  rollback: { skip: [approvals] }
`;

/** Builds and rollouts take as long as the machine needs. */
const slow = expect.configure({ timeout: 180_000 });
const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
const link = (page: Page | Locator, name: string) => page.getByRole("link", { name, exact: true });
const attention = (page: Page, title: string) => region(page, "Needs attention").getByRole("listitem").filter({ hasText: title });
const home = (page: Page) => link(page, "Slipway").click();

const desktop = { width: 1360, height: 820 };
const phone = { width: 390, height: 844 };

/** Checks the page on a desktop in the light theme. For screenshots it also checks a phone in the dark one. */
async function check(page: Page, name: string, onPhone = Boolean(screenshots)) {
  await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
  if (onPhone) {
    await page.emulateMedia({ colorScheme: "dark" });
    await page.setViewportSize(phone);
    await expect(page.locator(".top-bar nav > a")).toHaveCount(0);
    await checkAppearance(page, `dark-phone-setup-${name}`);
    await page.emulateMedia({ colorScheme: "light" });
    await page.setViewportSize(desktop);
  }
  await checkAppearance(page, `light-desktop-setup-${name}`);
}

/** Returns the body at a URL below .localhost, which the system's resolver may not know. */
function served(url: string): Promise<string> {
  const { host, port } = new URL(url);
  return new Promise((resolve, reject) =>
    get({ host: "127.0.0.1", port, headers: { host } }, (body) => resolve(text(body))).on("error", reject),
  );
}

/** Opens the home page, and returns how many clicks an action takes from there. */
async function clicksFromHome(page: Page, action: () => Promise<void>): Promise<number> {
  await home(page);
  await page.evaluate(() => {
    sessionStorage.setItem("clicks", "");
    document.documentElement.onpointerdown = () => sessionStorage.setItem("clicks", `${sessionStorage.getItem("clicks") ?? ""}.`);
  });
  await action();
  return page.evaluate(() => sessionStorage.getItem("clicks")?.length ?? NaN);
}

async function checklist(page: Page, step: string) {
  await home(page);
  await link(region(page, "Set up Slipway"), step).click();
}

/** Invites someone from the tenant's settings, and opens the link in a browser of their own. */
async function invite(page: Page, browser: Browser, name: string): Promise<[Page, string]> {
  await checklist(page, "Invite your team");
  await button(page, "Invite").click();
  await submitDialog(page, "Create invitation", { For: name });
  const url = await page.getByText(/\/invite#/).innerText();
  const other = await (await browser.newContext()).newPage();
  await shieldScripts(other);
  await other.goto(url);
  await expect(other.getByRole("heading", { name: "Join shop" })).toBeVisible();
  return [other, url];
}

async function newService(page: Page, url: string) {
  await home(page);
  await link(page, "New service").click();
  await page.getByLabel("Tenant", { exact: true }).selectOption("shop");
  await button(page, "Link repository").click();
  await submitDialog(page, "Link", { "Repository URL": url });
}

/** Waits until a new service runs in beta, and returns its URL. */
async function address(page: Page, service: string): Promise<string> {
  const url = page.getByRole("link", { name: `http://${service}.beta.` });
  const failure = page.getByRole("listitem", { name: /^(Build|Deploy to beta)$/ }).getByRole("alert");
  await slow(url.or(failure)).toBeVisible();
  await expect(failure).toHaveText([]);
  return url.innerText();
}

async function approve(page: Page, release: string) {
  await slow(attention(page, `${release} needs approval for prod`)).toBeVisible();
  await button(page, "Approve").click();
  await submitDialog(page, "Approve");
}

async function setUpCluster(page: Page, fleet: Fleet, { gitea }: Team) {
  await page.goto(fleet.signInLink);
  await expect(region(page, "Set up Slipway")).toContainText("2 of 8 steps");
  await check(page, "checklist", true);
  await checklist(page, "Create a tenant");
  await page.getByLabel("Name").fill("shop");
  await button(page, "Create tenant").click();
  await expect(page.getByRole("heading", { name: "shop", exact: true })).toBeVisible();

  await checklist(page, "Add agents");
  await button(page, "New pool").click();
  await submitDialog(page, "Create pool", { Name: "tools", "Used by": "default" });
  const pool = page.getByRole("row", { name: "tools" });
  await pool.getByRole("button", { name: "Add agents" }).click();
  await button(page, "Create join token").click();
  const command = (await page.getByText(/^slipway agent join/).innerText()).split(" ").slice(1, 6);
  await check(page, "join");
  await button(page, "Close").click();
  const data = ["--data", join(fleet.directory, "new-host")]; // what the new host runs
  await fleet.spawn("new-host", ...command, ...data, "--name", "tools-1").exited;
  fleet.spawn("new-host", "agent", "run", ...data, "--set", "executors=process");

  await link(page, "Environments").click();
  for (const [Name, Tier] of Object.entries({ beta: "staging", prod: "production" })) {
    await button(page, "New environment").click();
    if (Name === "prod") await check(page, "environment-dialog");
    await submitDialog(page, "Create environment", { Name, Tier });
  }
  await check(page, "environments", true);

  await link(page, "Forges").click();
  await button(page, "Connect a forge").click();
  await page.getByLabel("URL", { exact: true }).fill(gitea.url);
  await page.getByLabel("Access token").fill("wrong");
  await button(page, "Connect").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("check the URL and the credentials");
  await check(page, "forge-dialog");
  await submitDialog(page, "Connect", { "Access token": await gitea.token("operator") });
  await expect(page.getByRole("row", { name: gitea.url })).toContainText("operator");
  await check(page, "forges");
  await link(page, "Agent pools").click();
  await expect(pool.getByRole("cell", { name: "1", exact: true })).toBeVisible();
  await check(page, "pools");

  await openPage(page, "Changes", "Policies");
  await button(page, "Add policy").click();
  await submitDialog(page, "Apply", { "Policy file": policy });
}

async function addProvider(page: Page, { gitea }: Team) {
  await checklist(page, "Add a sign-in provider");
  await button(page, "Add provider").click();
  await page.getByLabel("Kind").selectOption("gitea");
  const redirect = await page.getByText(/\/auth\/callback\/gitea$/).innerText();
  const app = await gitea.call<{ client_id: string; client_secret: string }>("operator", "POST /user/applications/oauth2", {
    name: "Slipway",
    confidential_client: true,
    redirect_uris: [redirect],
  });
  await check(page, "provider-dialog");
  await submitDialog(page, "Save", { "Issuer URL": gitea.url, "Client ID": app.client_id, "Client secret": app.client_secret });
  await check(page, "providers");
}

test("a cluster goes from its first sign-in to a recovered service, without a terminal", async ({ page, browser, fleet, team }) => {
  test.setTimeout(900_000);
  await team.start("storefront", "status");
  await team.push("storefront", "Add the storefront", storefront);
  await team.push("status", "Add a status page", { Dockerfile: dockerfile });

  await test.step("the administrator follows the checklist", () => setUpCluster(page, fleet, team));
  await publishBusybox(fleet, "shop");

  const guest = await test.step("without a provider, an invitation creates a guest, who cannot take a name", async () => {
    const [guest] = await invite(page, browser, "A contractor");
    await check(guest, "invite-guest", true);
    await guest.getByLabel("Your user name").fill("ben");
    await button(guest, "Accept invitation").click();
    await expect(button(guest, "Account of _ben")).toBeVisible();
    return guest;
  });

  const ben = await test.step("with one, a colleague signs in and accepts, once", async () => {
    await addProvider(page, team);
    const [ben, url] = await invite(page, browser, "Ben");
    await check(page, "members", true);
    await guest.goto(url); // a link preview that even runs scripts
    await expect(button(guest, "Accept as user _ben")).toBeVisible();
    await link(ben, "Continue with gitea").click();
    await ben.locator("#user_name").fill("ben");
    await ben.locator("#password").fill(password);
    await ben.keyboard.press("Enter");
    await ben.getByRole("button", { name: "Authorize Application" }).click();
    await button(ben, "Accept as user ben").click();
    await expect(region(ben, "Tenants")).toContainText("shop");
    await guest.reload();
    await expect(guest.getByRole("heading", { name: "This invitation is not valid" })).toBeVisible();
    await link(guest, "Go to Slipway").click();
    await page.goto("/admin/users");
    await expect(page.getByRole("row", { name: "_ben" })).toContainText("Guest of admin");
    await check(page, "users");
    await link(page, "Tenants").click();
    await expect(page.getByRole("row", { name: "shop" })).toContainText("In containers");
    await check(page, "tenants");
    return ben;
  });

  const beta = await test.step("a repository with a service file becomes a service at a URL", async () => {
    await newService(page, `${team.gitea.url}/acme/storefront`);
    await expect(region(page, "Files")).toContainText("pipeline: [beta, prod]");
    await expect(region(page, "Files")).not.toContainText("Generated");
    await button(page, "Build and deploy").click();
    const url = await address(page, "storefront");
    await check(page, "done", true);
    expect(await served(url)).toBe("Hello, world");
    return url;
  });
  const prod = beta.replace(".beta.", ".prod.");

  await test.step("the colleague approves it for production, which the guest cannot", async () => {
    await slow(attention(guest, "r1 needs approval for prod")).toContainText("is a guest");
    await expect(button(guest, "Approve")).toBeDisabled();
    await expect(region(guest, "Workflows").getByRole("listitem")).toHaveCount(2); // one build, and one verification
    await guest.context().close();
    await approve(ben, "r1");
    await slow.poll(() => served(prod)).toBe("Hello, world");
  });

  await test.step("a bad release is rolled back, and its failure is one click from the home page", async () => {
    await team.push("storefront", "Replace the page", { "index.html": "Under construction" });
    const clicks = await clicksFromHome(page, async () => {
      await slow(attention(page, "r2 failed in beta and was rolled back")).toBeVisible();
      await link(attention(page, "r2 failed in beta"), "Open the failed run").click();
      await expect(logLines(page)).toContainText("Under construction");
    });
    expect(clicks).toBe(1);
    expect(await served(beta)).toBe("Hello, world");
  });

  await test.step("resuming with the fix takes at most three clicks, and so does a rollback", async () => {
    await team.push("storefront", "Restore the greeting", { "index.html": "Hello again" });
    const resume = await clicksFromHome(page, async () => {
      await slow(button(page, "Resume with r3")).toBeVisible();
      await button(page, "Resume with r3").click();
      await submitDialog(page, "Resume");
    });
    expect(resume).toBeLessThanOrEqual(3);
    await approve(ben, "r3");
    await slow.poll(() => served(prod)).toBe("Hello again");
    const stage = page.getByRole("list", { name: "Pipeline" }).getByRole("listitem", { name: "prod" });
    const rollBack = await clicksFromHome(page, async () => {
      await link(region(page, "Services"), "storefront").click();
      await slow(stage).toContainText(/r3.*Verified/s);
      await stage.getByRole("button", { name: "Roll back" }).click();
      await submitDialog(page, "Roll back");
    });
    expect(rollBack).toBeLessThanOrEqual(3);
    await slow.poll(() => served(prod)).toBe("Hello, world");
  });

  await test.step("a repository with only a Dockerfile shows why its build fails, and meets the same gates", async () => {
    await newService(page, `${team.gitea.url}/acme/status`);
    await expect(region(page, "Files")).toContainText("port 8080, from EXPOSE");
    await check(page, "plan", true);
    await button(page, "Build and deploy").click();
    await slow(page.getByRole("listitem", { name: "Build" }).getByRole("alert")).toContainText("index.html");
    await check(page, "failed");
    await team.push("status", "Add the page", { "index.html": "All good" });
    await button(page, "Review and try again").click();
    await page.getByLabel("Environment").selectOption("prod");
    await button(page, "Build and deploy").click();
    await slow(page.getByRole("listitem", { name: "Deploy to prod" }).getByRole("alert")).toContainText("The gates refuse");
    await check(page, "refused");
    await page.getByLabel("Environment").selectOption("beta");
    await button(page, "Deploy this build").click();
    expect(await served(await address(page, "status"))).toBe("All good");
  });

  await test.step("an invalid workflow shows on the home page until it is fixed", async () => {
    await team.push("status", "Add tests", { ".slipway/test.yaml": "on: push\n" });
    await home(page);
    const notice = page.getByRole("status").filter({ hasText: ".slipway/test.yaml on main of acme/status starts no run" });
    await slow(notice).toContainText("test.yaml:1:1: the workflow has no steps");
    await expect(region(page, "Set up Slipway")).toBeHidden();
    await check(page, "invalid-workflow", true);
    await team.push("status", "Fix the tests", { ".slipway/test.yaml": storefront[".slipway/smoke.yaml"] });
    await slow(notice).toBeHidden();
  });
  await ben.context().close();
});
