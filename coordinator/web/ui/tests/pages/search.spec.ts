import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RunService } from "@proto/api_pb";
import { IdentityService } from "@proto/identity_pb";
import { RepoService } from "@proto/repos_pb";
import { checkAppearance } from "../support/appearance";
import { button, expect, submitDialog, test } from "../support/test";

const steps = [{ id: "test", run: "true" }];

test("runs are named, found and published as a badge", async ({ page, fleet, tenant, signIn, playwright }) => {
  const repo = join(fleet.directory, `storefront-${tenant}`);
  const git = (...args: string[]) =>
    execFileSync("git", ["-C", repo, "-c", "user.name=Ada", "-c", "user.email=ada@example.com", ...args], { stdio: "ignore" });
  mkdirSync(join(repo, ".slipway"), { recursive: true });
  const workflow = { name: "ci", on: "push", checkout: false, defaults: { executor: "process", timeout: "15m" }, steps };
  writeFileSync(join(repo, ".slipway/ci.yaml"), JSON.stringify(workflow));
  git("init", "-b", "main");
  git("add", ".");
  git("commit", "-m", "Round <b>refunds</b> to cents\n\nThe body.");
  fleet.cli("repo", "link", repo, "--tenant", tenant);
  const { run: pushed } = await fleet.api(RepoService).runRepo({ tenant, repo });
  await fleet.finished(pushed?.id ?? "");
  const claimed = { repo: "https://git.example.com/acme/api.git", sha: "5d".repeat(20), branch: "refund-limits" };
  await fleet.submit(tenant, { steps }, { ...claimed, commitSubject: "Limit refunds by currency", commitAuthor: "Grace" });
  await fleet.api(IdentityService).createTenant({ id: `${tenant}-other`, grants: ["host_access"] });
  await fleet.submit(`${tenant}-other`, { steps }, { commitSubject: "Refunds of another tenant" });
  await signIn("admin");

  await test.step("Runs lists subjects and filters by repository", async () => {
    await page.goto("/");
    await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Runs" }).click();
    const rows = page.getByRole("main").getByRole("listitem");
    await expect(rows).toHaveText([
      /Limit refunds by currency\s*unverified.*ci#2.*acme\/api.*Grace/,
      /^(?!.*unverified).*<b>refunds.*ci#1.*Ada/,
    ]);
    await checkAppearance(page, "runs");
    await page.getByLabel("Repository").selectOption("acme/api");
    await expect(rows).toHaveText([/ci#2/]);
  });

  await test.step("search works by keyboard", async () => {
    await page.getByRole("heading", { name: "Runs" }).click();
    await page.keyboard.press("s");
    await page.getByRole("combobox", { name: "Search text" }).pressSequentially("refund");
    await expect(page.getByRole("dialog").getByRole("option")).toHaveText([/ci#2/, /ci#1/, /refund-limits/]);
    await checkAppearance(page, "search");
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Enter");
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(`${tenant} / ci#1`);
    await expect(page.getByRole("main")).toContainText("Round <b>refunds</b> to cents");
    await page.keyboard.press("Control+k");
    await page.getByRole("combobox", { name: "Search text" }).fill("ci#2");
    await page.keyboard.press("Enter");
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(`${tenant} / ci#2`);
    expect(fleet.cli("search", "cents", "--tenant", tenant)).toMatch(/ci#1 .* Round <b>refunds<\/b> to cents/);
    expect((await fleet.api(RunService).getRun({ run: `${tenant}:ci#1` })).run?.id).toBe(pushed?.id);
  });

  await test.step("a badge is public until it is disabled", async () => {
    await page.goto(`/tenants/${tenant}/settings/badges`);
    await page.getByRole("button", { name: "Enable the badge of ci" }).click();
    await submitDialog(page, "Enable");
    await expect(page.getByRole("img", { name: "ci: passing" })).toHaveJSProperty("naturalHeight", 20);
    await expect(button(page, "Copy Markdown")).toBeVisible();
    await checkAppearance(page, "badges");
    const url = /\((http\S+?\.svg)\)/.exec(fleet.cli("badge", "enable", "ci", "--tenant", tenant))?.[1] ?? "";
    const anonymous = await playwright.request.newContext();
    expect(await (await anonymous.get(url)).text()).toContain("ci: passing");
    fleet.cli("badge", "disable", "ci", "--tenant", tenant);
    expect((await anonymous.get(url)).status()).toBe(404);
    await anonymous.dispose();
  });
});
