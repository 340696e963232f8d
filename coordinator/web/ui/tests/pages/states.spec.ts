import type { Page } from "@playwright/test";
import { RepoService } from "@proto/repos_pb";
import { WorkflowService } from "@proto/views_pb";
import { checkBothWidths } from "../support/appearance";
import { commit } from "../support/examples";
import { Repository } from "../support/repository";
import { button, expect, logLines, runState, submitDialog, test } from "../support/test";

const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

const workflow = (test: string) => `
name: ci
on: { push: {} }
checkout: false
defaults: { executor: process }
steps: [{ id: lint, run: "true" }, { id: unit, name: Unit tests, run: "${test}" }]`;

test("a failure of main stands until its newest commit has a complete pass", async ({ page, fleet, tenant, signIn }) => {
  const repository = new Repository(fleet, tenant, "shop");
  await repository.link();
  const [passed] = await repository.runsOf(repository.commit({ ".slipway/ci.yaml": workflow("true") }));
  const [failed] = await repository.runsOf(repository.commit({ ".slipway/ci.yaml": workflow("false") }));
  const again = await fleet.api(WorkflowService).repeatRun({ run: passed?.id });
  const partial = await fleet.api(RepoService).runRepo({ tenant, repo: repository.path, ref: "main", only: ["lint"] });
  for (const { run } of [again, partial]) expect((await fleet.finished(run?.id ?? "")).state).toBe("passed");

  await signIn("member");
  await page.goto("/");
  const row = region(page, "Workflows").getByRole("listitem");
  await expect(row.getByRole("link", { name: "First failure on main" })).toHaveAttribute("href", `/runs/${failed?.id ?? ""}`);
  expect(JSON.parse(fleet.cli("status", "--all", "--tenant", tenant, "-o", "json"))).toMatchObject({ runs: [{ id: failed?.id }] });
  await row.getByRole("link", { name: "ci", exact: true }).click();
  await expect(region(page, "Branches")).toContainText("First failure on main");
  await expect(region(page, "Slowest steps")).toContainText("Unit tests");
  await checkBothWidths(page, "workflow-failing");

  repository.commit({ ".slipway/ci.yaml": undefined });
  await page.goto("/");
  await expect(row).toContainText("Removed from the default branch");
  await expect(page.getByText("fails on the default branch")).toBeHidden();
});

test("workflows with one name stay apart on Home and in Compare", async ({ page, fleet, tenant, signIn }) => {
  const [one, two] = [new Repository(fleet, tenant, "one/shop"), new Repository(fleet, tenant, "two/shop")];
  await Promise.all([one.link(), two.link()]);
  await one.runsOf(one.commit({ ".slipway/ci.yaml": workflow("true"), ".slipway/nightly.yaml": workflow("true") }), 2);
  const [failed] = await two.runsOf(two.commit({ ".slipway/ci.yaml": workflow("false") }));
  await signIn("viewer");
  await page.goto("/");
  const rows = region(page, "Workflows").getByRole("listitem");
  await expect(rows).toHaveText([/two\/shop.*ci\.yaml.*First failure/, /one\/shop.*ci\.yaml/, /one\/shop.*nightly\.yaml/]);
  await checkBothWidths(page, "home-namesakes");
  await page.goto(`/runs/${failed?.id ?? ""}/compare`);
  await expect(page.getByText("No other run")).toBeVisible();
  await expect(page.getByText("Last passed run before this one")).toBeHidden();
});

test("a run has one duration, and its wait for an approval is shown apart", async ({ page, fleet, tenant, signIn }) => {
  const steps = [
    { id: "build", run: "true" },
    { id: "release", block: "Release it?" },
  ];
  const id = await fleet.submit(tenant, { steps }, commit("main"));
  await signIn("member");
  await page.goto(`/runs/${id}/steps/release`);
  const time = page.getByTitle("How long its steps have worked");
  await expect(runState(page)).toHaveText("Blocked");
  const [worked = ""] = (await time.innerText()).split(" + ");
  await expect(time).toContainText(/\+ (\d\d|\d+m \d+)s waiting/);
  await button(page, "Approve").click();
  await submitDialog(page, "Approve");
  await expect(runState(page)).toHaveText("Passed");
  await expect(time).toContainText(`${worked} + `);
  await checkBothWidths(page, "run-with-wait");
  await page.getByRole("heading", { level: 1 }).getByRole("link", { name: "ci", exact: true }).click();
  await expect(region(page, "Branches").getByRole("link", { name: `#1 on main: passed, ${worked}` })).toBeVisible();
  await expect(region(page, "Latest runs")).toContainText(`${worked} + `);
  await checkBothWidths(page, "workflow-with-wait");
  await button(page, "Start a run").click();
  await submitDialog(page, "Start run");
  await expect(page.getByRole("heading", { level: 1 })).toContainText("#2");
  fleet.cli("runs", "cancel", "ci#2", "--tenant", tenant);
});

test("a search follows a live log, and a canceled step says so once", async ({ page, fleet, tenant, signIn }) => {
  const [first, second, last] = [fleet.gate(), fleet.gate(), fleet.gate()];
  const script = `echo started; ${first.wait}; echo needle 1; ${second.wait}; echo needle 2; ${last.wait}`;
  const run = await fleet.submit(tenant, { steps: [{ id: "slow", run: script }] });
  await signIn("member");
  await page.goto(`/runs/${run}/steps/slow`);
  await expect(logLines(page)).toContainText("started");
  await page.getByLabel("Search the log").fill("needle");
  await expect(page.getByText("No matches")).toBeVisible();
  first.open();
  await expect(page.getByText("1 of 1", { exact: true })).toBeVisible();
  second.open();
  await expect(page.getByText("1 of 2", { exact: true })).toBeVisible();
  fleet.cli("runs", "cancel", run);
  await expect(runState(page)).toHaveText("Canceled");
  await expect(page.locator(".step-notes")).toContainText("Canceled");
  await expect(page.locator(".step-notes")).not.toContainText("Canceled: canceled");
});

test("only the annotations of failed steps stand above a failure", async ({ page, fleet, tenant, signIn }) => {
  const script = 'echo "Report of $MATRIX_DB" >note.md; test $MATRIX_DB != lite';
  const step = { id: "unit", matrix: { db: ["pg", "my", "ms", "lite"] }, run: script, annotations: { markdown: "note.md" } };
  const run = await fleet.finished(await fleet.submit(tenant, { steps: [step] }));
  await signIn("viewer");
  await page.goto(`/runs/${run.id}`);
  await expect(region(page, "Annotations").locator("summary")).toHaveText([/Report of lite/]);
  await checkBothWidths(page, "run-failed-annotations");
  await page.getByRole("link", { name: "3 more annotations" }).click();
  await expect(page.getByText(/^Report of/).first()).toHaveText("Report of lite");
});

test("Home's filter survives Back", async ({ page, fleet, tenant, signIn }) => {
  for (let i = 0; i < 7; i++) await fleet.submit(tenant, { name: `job-${i}`, steps: [{ id: "a", skip: "not needed", run: "true" }] });
  await signIn("viewer");
  await page.goto("/");
  await page.getByLabel("Filter workflows").pressSequentially("job-3");
  await page.getByRole("link", { name: "job-3", exact: true }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("job-3");
  await page.goBack();
  await expect(page.getByLabel("Filter workflows")).toHaveValue("job-3");
  await expect(region(page, "Workflows").getByRole("listitem")).toHaveCount(1);
});
