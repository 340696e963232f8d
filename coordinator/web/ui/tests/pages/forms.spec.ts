import type { Page } from "@playwright/test";
import { ActionsService } from "@proto/actions_pb";
import { EnvironmentService } from "@proto/hosting_pb";
import { IdentityService } from "@proto/identity_pb";
import { PolicyService } from "@proto/policy_pb";
import { ForgeService, RepoService } from "@proto/repos_pb";
import { SecretService } from "@proto/secrets_pb";
import { DomainService, TenantService } from "@proto/selfservice_pb";
import { MemberService, ProviderService, UserService } from "@proto/signin_pb";
import { VariableService } from "@proto/variables_pb";
import { checkBothWidths } from "../support/appearance";
import { Fleet } from "../support/fleet";
import { Gitea } from "../support/gitea";
import { Repository } from "../support/repository";
import { button, chooseFromMenu, expect, logLines, runState, submitDialog, test } from "../support/test";

/** Submits the open form, expects a refusal, and checks that the form has kept its input. */
async function expectRefusal(page: Page, submit: string, fields: Record<string, string>, refusal: string): Promise<void> {
  const form = page.locator("form");
  for (const [label, value] of Object.entries(fields)) await form.getByLabel(label, { exact: true }).fill(value);
  await form.getByRole("button", { name: submit, exact: true }).click();
  await expect(form.getByRole("alert")).toContainText(refusal);
  for (const [label, value] of Object.entries(fields)) await expect(form.getByLabel(label, { exact: true })).toHaveValue(value);
}

test("every Add form refuses a name that exists", async ({ page }) => {
  test.slow();
  // Forges, providers and runners belong to the cluster, which other tests share.
  const [fleet, gitea, tenant] = [new Fleet(), new Gitea(), "shop"];
  try {
    await Promise.all([fleet.start(), gitea.start()]);
    const policy = (count: number) => `{ policy: production, promote: { approvals: { count: ${count} } } }`;
    const token = await gitea.token("operator");
    const { url } = await fleet.api(UserService).createSignInLink({ user: "operator", clusterAdmin: true });
    await fleet.api(UserService).createSignInLink({ user: "ann" });
    await fleet.api(IdentityService).createTenant({ id: tenant });
    await fleet.api(IdentityService).createPool({ name: "gpu", shared: true });
    await fleet.api(MemberService).setRoleBinding({ tenant, user: "ann", role: "admin" });
    const content = { case: "value" as const, value: new TextEncoder().encode("the-first-value") };
    await fleet.api(SecretService).setSecret({ tenant, name: "DEPLOY_KEY", protected: true, content });
    await fleet.api(VariableService).setVariable({ tenant, name: "REGION", value: "north" });
    await fleet.api(DomainService).reserveDomain({ tenant, domain: "shop.example.com" });
    await fleet.api(EnvironmentService).createEnvironment({ name: "prod" });
    await fleet.api(PolicyService).applyPolicy({ cluster: true, text: policy(2) });
    await fleet.api(ActionsService).setActionsSettings({ runners: { runners: [{ labels: ["gpu"], image: "ci/cuda:12" }] } });
    await fleet.api(ForgeService).addForge({ kind: "gitea", url: gitea.url, token });
    const provider = { name: "sso", kind: "oidc", url: gitea.url, clientId: "first" };
    await fleet.api(ProviderService).setProvider({ provider, clientSecret: "first" });
    const repository = new Repository(fleet, tenant, "shop");
    await repository.link();
    await page.goto(url);

    const settings = `/tenants/${tenant}/settings`;
    const forms: [path: string, open: string, submit: string, fields: Record<string, string>][] = [
      [`${settings}/secrets`, "Add secret", "Save", { Name: "DEPLOY_KEY", Value: "another-value" }],
      [`${settings}/variables`, "Add variable", "Save", { Name: "region", Value: "south" }],
      [`${settings}/members`, "Add member", "Save", { Name: "ann" }],
      [`${settings}/domains`, "Reserve domain", "Reserve", { Domain: "shop.example.com" }],
      [`${settings}/repositories`, "Link repository", "Link", { "Repository URL": repository.path, "Protected branches": "*" }],
      ["/new-tenant", "", "Create tenant", { Name: tenant }],
      ["/policies", "Add policy", "Apply", { "Policy file": policy(1) }],
      ["/admin/pools", "New pool", "Create pool", { Name: "gpu" }],
      ["/admin/environments", "New environment", "Create environment", { Name: "prod" }],
      ["/admin/actions", "Add runner", "Save", { Labels: "GPU", Image: "ci/cuda:13" }],
      ["/admin/forges", "Connect a forge", "Connect", { URL: gitea.url, "Access token": token }],
      ["/admin/sign-in", "Add provider", "Save", { "Issuer URL": gitea.url, "Client ID": "second", "Client secret": "second" }],
    ];
    for (const [path, open, submit, fields] of forms) {
      await test.step(path, async () => {
        await page.goto(fleet.url + path);
        if (open) await button(page, open).click();
        await expectRefusal(page, submit, fields, "already exists");
        if (open === "Add secret") await checkBothWidths(page, "secret-exists");
      });
    }
    expect((await fleet.api(SecretService).listSecrets({ tenant })).secrets).toMatchObject([{ version: 1, protected: true }]);
    expect((await fleet.api(MemberService).listRoleBindings({ tenant })).bindings).toMatchObject([{ role: "admin" }]);
    expect((await fleet.api(RepoService).listRepos({ tenant })).repos).toMatchObject([{ protected: [] }]);

    await test.step("the edits of a link and of a provider keep another user's change", async () => {
      await page.goto(`${fleet.url}${settings}/repositories`);
      await button(page, `Edit ${repository.path}`).click();
      await fleet.api(RepoService).linkRepo({ tenant, url: repository.path, pollSeconds: 7, actions: true });
      await submitDialog(page, "Save", { "Protected branches": "release/*" });
      const link = { protected: ["refs/heads/release/*"], pollSeconds: 7, actions: true };
      expect((await fleet.api(RepoService).listRepos({ tenant })).repos).toMatchObject([link]);

      await page.goto(`${fleet.url}/admin/sign-in`);
      await button(page, "Change sso").click();
      await fleet.api(ProviderService).setProvider({ provider: { ...provider, displayName: "Acme" }, clientSecret: "first" });
      await submitDialog(page, "Save", { "Client secret": "first", "Allowed groups": "staff" });
      const merged = { displayName: "Acme", allowedGroups: ["staff"] };
      expect((await fleet.api(ProviderService).listProviders({})).providers).toMatchObject([merged]);
    });
  } finally {
    await page.goto("about:blank");
    await Promise.all([fleet.stop(), gitea.stop()]);
  }
});

test("an edit keeps another user's change, or is refused", async ({ page, fleet, tenant }) => {
  const { url } = await fleet.api(UserService).createSignInLink({ user: `${tenant}-operator`, clusterAdmin: true });
  await page.goto(`${url}&next=/tenants/${tenant}/settings/quota`);
  await button(page, "Edit").click();
  await fleet.api(TenantService).setQuota({ tenant, limit: { runningSteps: 5 } });
  await submitDialog(page, "Save", { CPUs: "2" });
  expect((await fleet.api(TenantService).getQuota({ tenant })).limit).toMatchObject({ runningSteps: 5, cpuMillis: 2000n });

  const content = { case: "value" as const, value: new TextEncoder().encode("the-first-value") };
  await fleet.api(SecretService).setSecret({ tenant, name: "key", content });
  await page.getByRole("link", { name: "Secrets" }).click();
  await button(page, "Replace key").click();
  await fleet.api(SecretService).setSecret({ tenant, name: "key", content, protected: true });
  await expectRefusal(page, "Save", { Value: "the-second-value" }, "has changed since you read it");
  expect((await fleet.api(SecretService).listSecrets({ tenant })).secrets).toMatchObject([{ protected: true }]);
});

test("a secret's form survives a stray click, and one line loses its line ending", async ({ page, fleet, tenant, signIn }) => {
  await signIn("admin");
  await page.goto(`/tenants/${tenant}/settings/secrets`);
  await button(page, "Add secret").click();
  await page.getByLabel("Value").fill("twelve-bytes\n");
  await page.mouse.click(5, 400);
  await expect(page.getByLabel("Value")).toHaveValue("twelve-bytes\n");
  await submitDialog(page, "Save", { Name: "line" });
  await button(page, "Add secret").click();
  await submitDialog(page, "Save", { Name: "lines", Value: "first-line\nsecond-line\n" });
  const step = { secrets: { LINE: "line", LINES_: "lines" }, run: 'echo "lengths ${#LINE} ${#LINES_}"' };
  await page.goto(`/runs/${await fleet.submit(tenant, { steps: [step] })}`);
  await expect(logLines(page)).toContainText("lengths 12 23");
});

test("a revoked token leaves the page", async ({ page, tenant, signIn }) => {
  await signIn("admin");
  for (const path of [`/tenants/${tenant}/settings/tokens`, "/account"]) {
    await page.goto(path);
    await button(page, "Create token").click();
    await submitDialog(page, "Create", { Name: "laptop" });
    await expect(page.getByText("The token was created")).toBeVisible();
    await button(page, "Revoke laptop").click();
    await submitDialog(page, "Revoke");
    await expect(page.getByText("The token was created")).toBeHidden();
  }
});

test("Start a run keeps its parameters while a branch is typed, and takes labels", async ({ page, fleet, tenant, signIn }) => {
  const repository = new Repository(fleet, tenant, "shop");
  const workflow = (name: string) => `
name: ${name}
on: { push: { branches: [main] } }
checkout: false
params: { dry_run: { type: boolean, default: false }, note: { default: none } }
steps: [{ executor: process, run: 'echo "${name} got $PARAM_DRY_RUN $PARAM_NOTE"' }]`;
  await repository.link();
  const sha = repository.commit({ ".slipway/a.yaml": workflow("checks"), ".slipway/b.yaml": workflow("deploy") });
  await repository.runsOf(sha, 2);
  repository.git("checkout", "-b", "hotfix");
  repository.commit({ "README.md": "fixed" });
  await signIn("member");

  await page.goto("/runs");
  await expect(page.getByRole("link", { name: "Start a run" })).toHaveAttribute("href", `/tenants/${tenant}/new`);
  await checkBothWidths(page, "runs-start");
  await page.goto("/");
  await page.getByRole("link", { name: "deploy", exact: true }).click();
  await page.getByRole("link", { name: "Start a run" }).click();
  await page.getByLabel("dry_run").check();
  await page.getByLabel("note").fill("careful");
  await page.getByLabel("Labels").fill("ticket=OPS-42");
  await page.getByLabel("Branch, tag or commit").fill("hot");
  await expect(page.getByRole("alert")).toContainText("hot");
  await page.getByLabel("Branch, tag or commit").fill("hotfix");
  await expect(page.getByLabel("dry_run")).toBeChecked();
  await checkBothWidths(page, "start-from-repository");
  await button(page, "Start run").click();
  await expect(logLines(page)).toContainText("deploy got true careful");
  await expect(page.getByText("ticket=OPS-42")).toBeVisible();

  await expect(runState(page)).toHaveText("Passed");
  // Only a cluster administrator may repeat a run whose repository is a path on the host.
  const { url } = await fleet.api(UserService).createSignInLink({ user: `${tenant}-operator`, clusterAdmin: true });
  await page.goto(`${url}&next=${new URL(page.url()).pathname}`);
  await chooseFromMenu(page, "More run actions", "Run again");
  await expect(page.getByLabel("Labels")).toHaveValue("ticket=OPS-42");
  await checkBothWidths(page, "run-again-labels");
  await submitDialog(page, "Start run", { Labels: "ticket=OPS-43" });
  await expect(page.getByText("ticket=OPS-43")).toBeVisible();
});
