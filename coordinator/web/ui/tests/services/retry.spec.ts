import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { EnvironmentService } from "@proto/hosting_pb";
import { PromotionService } from "@proto/promotions_pb";
import { RepoService } from "@proto/repos_pb";
import { checkBothWidths } from "../support/appearance";
import { scratchDirectory } from "../support/process";
import { busybox } from "../support/shop";
import { button, expect, submitDialog, test } from "../support/test";

test.use({ docker: true });

const slow = { timeout: 120_000 };

test("a failed verification is retried from the CLI and from the home page", async ({ page, fleet, tenant, signIn }) => {
  test.setTimeout(600_000);
  const repo = scratchDirectory();
  const recovered = join(scratchDirectory(), "recovered");
  const git = (...args: string[]) =>
    execFileSync("git", ["-c", "user.name=dev", "-c", "user.email=dev@example.com", ...args], { cwd: repo });
  git("init", "--initial-branch", "main");
  git("commit", "--allow-empty", "--message", "Start");
  await fleet.api(EnvironmentService).createEnvironment({ name: "trial", settings: { tier: "development" } });
  fleet.cli("repo", "link", repo, "--poll", "1s", "--tenant", tenant);
  await expect.poll(async () => (await fleet.api(RepoService).listRepos({ tenant })).repos[0]?.ready, slow).toBe(true);
  const files = {
    build: `{ on: { push: [main] }, timeout: 5m, checkout: false, steps: [{ executor: process, run: "true" }] }`,
    smoke: `{ timeout: 5m, checkout: false, steps: [{ id: probe, executor: process, run: "test -e ${recovered}" }] }`,
    service: `{ service: flaky, release: { workflow: build, image: "${busybox()}" }, verify: smoke, pipeline: [trial],
      deploy: { command: [sleep, "900"], health: { healthy_after: 0 }, stop: { signal: SIGKILL } } }`,
  };
  mkdirSync(join(repo, ".slipway"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(repo, ".slipway", `${name}.yaml`), text);
  git("add", "--all");
  git("commit", "--message", "Add the service");
  const promotions = async () => (await fleet.api(PromotionService).listPromotions({ tenant })).promotions;
  const history = async () => (await promotions()).map(({ release, state }) => `${release} ${state}`);
  await signIn("member");
  await page.goto("/");
  await expect.poll(history, slow).toEqual(["r1 failed"]);

  const run = (await promotions())[0]?.verifyRun ?? "";
  expect(() => fleet.cli("runs", "retry", run, "--env", "DEBUG=1")).toThrow(/with other parameters or variables/);
  expect(fleet.cli("runs", "retry", run)).toMatch(/^promotion p-\w+ of flaky r1 to trial/);
  await expect.poll(history, slow).toEqual(["r1 failed", "r1 failed"]);

  writeFileSync(recovered, "");
  await button(page, "Retry").click();
  await checkBothWidths(page, "retry-dialog");
  await submitDialog(page, "Retry");
  await expect(page.getByRole("status", { name: "Promotion state" })).toHaveText("Succeeded", slow);
  await expect(page.getByRole("main")).toContainText("retry of promotion");

  await page.goto(`/commits/${(await promotions())[0]?.commit ?? ""}`);
  await expect(page.getByRole("region", { name: "Summary" })).toContainText("flaky in trial, as r1");
  await checkBothWidths(page, "commit-summary");
});
