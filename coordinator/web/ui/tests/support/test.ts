import { test as base, expect, type Page } from "@playwright/test";
import { IdentityService } from "@proto/identity_pb";
import { MemberService, UserService } from "@proto/signin_pb";
import { Fleet } from "./fleet";

export { expect };

interface Fixtures {
  /** A new tenant. */
  tenant: string;
  /** Signs the page in as a new user with a role in the tenant, and returns the user's name. */
  signIn: (role: "viewer" | "member" | "admin") => Promise<string>;
}

/** Chromium aborts even loopback requests when an interface of the host changes, for example when a container starts. */
function reportNetworkChanges(page: Page): void {
  page.on("requestfailed", (request) => {
    if (request.failure()?.errorText.includes("NETWORK_CHANGED")) console.warn(`a change of the host's network aborted ${request.url()}`);
  });
}

/** Loads scripts outside Chromium, which aborts a request when a container starts. A page does not survive a lost script. */
export async function shieldScripts(page: Page): Promise<void> {
  await page.route(/\/assets\/[\w-]+\.(js|css)$/, async (route) => route.fulfill({ response: await route.fetch() }));
}

let serial = 0;

export const test = base.extend<Fixtures, { fleet: Fleet; docker: boolean }>({
  docker: [false, { scope: "worker", option: true }],

  fleet: [
    async ({ docker }, use) => {
      const fleet = new Fleet(docker);
      await fleet.start();
      await use(fleet);
      await fleet.stop();
    },
    { scope: "worker", timeout: 120_000 },
  ],

  baseURL: ({ fleet }, use) => use(fleet.url),

  // Every test also checks that no script fails and that nothing violates the content security policy.
  page: async ({ page, fleet, docker }, use) => {
    const problems: string[] = [];
    const ours = () => page.url().startsWith(fleet.url);
    page.on("pageerror", (error) => ours() && problems.push(error.message));
    page.on("console", (message) => ours() && /Content Security Policy|Trusted/.test(message.text()) && problems.push(message.text()));
    reportNetworkChanges(page);
    if (docker) await shieldScripts(page);
    await use(page);
    await page.unrouteAll({ behavior: "ignoreErrors" });
    expect(problems).toEqual([]);
  },

  tenant: async ({ fleet }, use) => {
    const id = `team-${++serial}`;
    await fleet.api(IdentityService).createTenant({ id, grants: ["host_access"] });
    await use(id);
  },

  signIn: ({ fleet, page, tenant }, use) =>
    use(async (role) => {
      const user = `${role}-${++serial}`;
      const { url } = await fleet.api(UserService).createSignInLink({ user });
      await fleet.api(MemberService).setRoleBinding({ tenant, user, role });
      await page.request.get(url, { maxRedirects: 0 });
      return user;
    }),
});

export const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
export const runState = (page: Page) => page.getByRole("status", { name: "Run state" });
export const logLines = (page: Page) => page.getByRole("region", { name: "Log lines" });

/** Leaves the page first: without its session, it would redirect itself and abort the test's next navigation. */
export async function signOut(page: Page): Promise<void> {
  await page.goto("about:blank");
  await page.context().clearCookies();
}

/** Opens a page through its item in the top bar. */
export async function openPage(page: Page, item: string, tab: string): Promise<void> {
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: item }).click();
  await page
    .getByRole("navigation", { name: `Pages of ${item}` })
    .getByRole("link", { name: tab })
    .click();
}

export async function chooseFromMenu(page: Page, menu: string, item: string): Promise<void> {
  await button(page, menu).click();
  await page.getByRole("menuitem", { name: item }).click();
}

/** Fills in the open dialog by label, submits it and waits until it has closed. */
export async function submitDialog(page: Page, submit: string, fields: Record<string, string> = {}): Promise<void> {
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) {
    const control = dialog.getByLabel(label, { exact: true });
    if (await control.evaluate((element) => element instanceof HTMLSelectElement)) await control.selectOption(value);
    else await control.fill(value);
  }
  await dialog.getByRole("button", { name: submit, exact: true }).click();
  await expect(dialog).toBeHidden();
}
