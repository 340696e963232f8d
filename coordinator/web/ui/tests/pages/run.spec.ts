import { IdentityService } from "@proto/identity_pb";
import { checkAppearance } from "../support/appearance";
import { commit, serviceBuild } from "../support/examples";
import { button, chooseFromMenu, expect, logLines, runState, submitDialog, test } from "../support/test";

test("a failed run shows its failing lines and is retried with one click", async ({ page, fleet, tenant, signIn }) => {
  const fixed = fleet.gate();
  const script = `${fixed.isOpen} && echo all good && exit 0; seq 500; echo 'cart_test.go:12: total is 3, want 4'; seq 300; exit 1`;
  const run = await fleet.submit(tenant, {
    steps: [
      { id: "build", run: "true" },
      { id: "test", run: script },
      { id: "deploy", run: "echo deployed" },
    ],
  });
  await fleet.finished(run);
  await signIn("member");
  await page.goto(new URL(fleet.cli("runs", "open", run, "--print").trim()).pathname);

  await expect(page.getByRole("heading", { name: "test", exact: true })).toBeVisible();
  const error = page.getByRole("region", { name: "Errors in the log" }).getByText("total is 3, want 4");
  await expect(error).toBeInViewport();
  await error.click();
  await expect(logLines(page).getByText("total is 3, want 4")).toBeInViewport();

  fixed.open();
  await page.goto(`/runs/${run}`);
  await button(page, "Retry failed").click();
  await expect(runState(page)).toHaveText("Passed");
  await page.keyboard.press("k");
  await expect(logLines(page)).toContainText("all good");
  await page.getByLabel("Attempt", { exact: true }).selectOption("1");
  await expect(error).toBeVisible();
});

test("a run is retried with other parameters, repeated and compared", async ({ page, fleet, tenant, signIn }) => {
  const run = await fleet.submit(tenant, serviceBuild(), commit("main"));
  await fleet.finished(run);
  await signIn("member");
  await page.goto(`/runs/${run}`);

  await chooseFromMenu(page, "More run actions", "Run again");
  await submitDialog(page, "Start run", { suite: "smoke" });
  await expect(runState(page)).toHaveText("Passed");
  await page.getByRole("link", { name: "Compare" }).click();
  await page.getByRole("main").getByTitle(run).click();
  await expect(page.getByRole("row", { name: "Parameter suite" })).toHaveText(/smoke\s*full/);
  await expect(page.getByRole("row", { name: "Unit tests" })).toHaveText(/Passed.*Failed.*Result/);

  await page.goto(`/runs/${run}`);
  await chooseFromMenu(page, "More run actions", "Retry with changes");
  await submitDialog(page, "Retry", { suite: "smoke", "Environment variables": "DEBUG=1" });
  await expect(runState(page)).toHaveText("Passed");
  await page.getByRole("link", { name: "Workflow", exact: true }).click();
  await expect(page.getByRole("region", { name: "Changed by a retry" }).getByRole("row", { name: "unit" })).toHaveText(
    /suite=smoke\s*DEBUG/,
  );
  await expect(page.getByRole("region", { name: "Resolved workflow" })).toContainText("needs: [unit, image]");
});

test("a waiting step says why, and is skipped with a reason", async ({ page, fleet, tenant, signIn }) => {
  const gate = fleet.gate();
  const run = await fleet.submit(tenant, {
    steps: [
      { id: "train", tags: { gpu: "a100" }, run: "true" },
      { id: "serve", run: `echo serving; ${gate.wait}` },
    ],
  });
  const user = await signIn("member");
  await page.goto("/fleet");
  await expect(page.getByRole("row", { name: "train" })).toContainText("gpu");
  await page.getByRole("link", { name: "train" }).click();
  await expect(page.getByText(/^Waiting: /)).toBeVisible();

  await chooseFromMenu(page, "More step actions", "Skip");
  await submitDialog(page, "Skip step", { Reason: "no GPU this week" });
  await expect(page.getByText(`Skipped by ${user}`)).toBeVisible();
  await page.getByRole("link", { name: "Graph" }).click();
  await page.getByRole("link", { name: /Running serve/ }).click();
  await expect(logLines(page)).toContainText("serving");

  await button(page, "Cancel").click();
  await submitDialog(page, "Cancel run", { Reason: "superseded" });
  await expect(runState(page)).toHaveText("Canceled");
  await chooseFromMenu(page, "More run actions", "Show in the audit log");
  await expect(page).toHaveURL(`/audit?run=${run}`);
  await page.getByLabel("Action", { exact: true }).fill("step");
  await expect(page.getByRole("row")).toHaveText([/Action/, /step\.skip.*no GPU this week/]);
});

test("a block step waits on the home page and is approved", async ({ page, fleet, tenant, signIn }) => {
  const block = { prompt: "Ship it?", fields: [{ key: "canary", options: ["10%", "50%"], default: "10%" }] };
  const run = await fleet.submit(tenant, {
    name: "release",
    steps: [
      { id: "ship", block },
      { id: "deploy", run: "echo canary $STEP_SHIP_CANARY" },
    ],
  });
  await signIn("member");
  await page.goto("/");
  await page.getByRole("region", { name: "Waiting for you" }).getByRole("link", { name: "release" }).click();
  await expect(button(page, "Approve")).toBeVisible();

  // The run is opened by its short ID, during an outage.
  await page.route("**/slipway.v1.*/*", (route) => route.abort());
  await page.goto(`/runs/${run.slice(-8)}`);
  await expect(page.getByText("Slipway is unavailable")).toBeVisible();
  await page.unrouteAll();
  await button(page, "Approve").click();
  await submitDialog(page, "Approve", { canary: "50%" });
  await page.getByRole("navigation", { name: "Steps" }).getByRole("link", { name: "deploy" }).click();
  await expect(logLines(page)).toContainText("canary 50%");
});

test("a run starts from a form of typed parameters, and the list filters and pages", async ({ page, fleet, tenant, signIn }) => {
  for (let i = 0; i < 26; i++)
    await fleet.submit(tenant, { steps: [{ id: "a", skip: "not needed", run: "true" }] }, commit(i === 0 ? "release" : "main"));
  await signIn("member");
  await page.goto(`/tenants/${tenant}`);
  const rows = page.getByRole("main").getByRole("listitem");
  await expect(rows).toHaveCount(25);
  await button(page, "Older").click();
  await expect(rows).toHaveText([/release/]);
  await page.getByLabel("Branch").fill("nothing");
  await expect(page.getByText("No run matches")).toBeVisible();
  await page.goto(`/tenants/${tenant}?branch=release&state=passed`);
  await expect(rows).toHaveText([/release/]);

  await page.getByRole("link", { name: "Start a run" }).click();
  await page.getByLabel("Workflow file").fill("stesp: []");
  await expect(page.getByText("Line 1, column 1: unknown key stesp")).toBeVisible();
  await page.getByLabel("Workflow file").fill(`
params:
  size: { type: integer, max: 9 }
  fast: { type: boolean, default: true }
  colour: { options: [red, blue], default: red }
steps: [{ executor: process, timeout: 1m, run: echo "got $PARAM_SIZE $PARAM_FAST $PARAM_COLOUR" }]`);
  await page.getByLabel("size", { exact: true }).fill("7");
  await page.getByLabel("fast", { exact: true }).uncheck();
  await page.getByLabel("colour", { exact: true }).selectOption("blue");
  await button(page, "Start run").click();
  await expect(logLines(page)).toContainText("got 7 false blue");
});

test("a run is started without the cache, and repeated with it", async ({ page, tenant, signIn }) => {
  await signIn("member");
  await page.goto(`/tenants/${tenant}/new`);
  await page.getByLabel("Workflow file").fill("steps: [{ executor: process, timeout: 1m, run: echo done }]");
  await page.getByLabel("Build without cache").check();
  await checkAppearance(page, "light-desktop-start-no-cache");
  const request = page.waitForRequest(/SubmitRun/);
  await button(page, "Start run").click();
  // An older coordinator would ignore the field in the binary encoding.
  expect((await request).headers()["content-type"]).toBe("application/json");
  await expect(runState(page)).toHaveText("Passed");
  await expect(page.getByText("No cache")).toBeVisible();
  await expect(page.getByText("applies only to build steps")).toBeAttached();

  const first = page.url();
  await chooseFromMenu(page, "More run actions", "Run again");
  await expect(page.getByLabel("Build without cache")).toBeChecked();
  await checkAppearance(page, "light-desktop-repeat-no-cache");
  await page.getByLabel("Build without cache").uncheck();
  await submitDialog(page, "Start run");
  await expect(page).not.toHaveURL(first);
  await expect(runState(page)).toHaveText("Passed");
  await expect(page.getByText("No cache")).toBeHidden();
  await expect(page.getByText("applies only to build steps")).not.toBeAttached();
});

test("a viewer cannot act", async ({ page, fleet, tenant, signIn }) => {
  const run = await fleet.submit(tenant, { steps: [{ id: "test", run: "echo broken; exit 1" }] });
  await fleet.finished(run);
  await signIn("viewer");
  await page.goto(`/runs/${run}`);
  await expect(logLines(page)).toContainText("broken");
  await expect(page.getByRole("button", { name: /Retry|Cancel|step actions/ })).toHaveCount(0);
  const status = await page.evaluate(async (id) => {
    const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ run: id }) };
    return (await fetch("/slipway.v1.RunService/RetryRun", request)).status;
  }, run);
  expect(status).toBe(403);

  await page.goto(`/tenants/${tenant}/new`);
  await expect(page.getByText("Viewers cannot start runs")).toBeVisible();
  await page.goto(`/tenants/${tenant}/settings/members`);
  await expect(page.getByRole("row", { name: "viewer" })).toBeVisible();
  await expect(page.getByRole("main").getByRole("button")).toHaveCount(0);
  await page.goto("/fleet/agents");
  await expect(page.getByRole("row", { name: "Ready" })).toBeVisible();
  await expect(button(page, "Drain")).toHaveCount(0);
});

test("another tenant's URLs are not found", async ({ page, fleet, tenant, signIn }) => {
  const other = `${tenant}-rival`;
  await fleet.api(IdentityService).createTenant({ id: other, grants: ["host_access"] });
  const run = await fleet.submit(other, { name: "confidential", steps: [{ id: "a", run: "true" }] });
  const own = await fleet.submit(tenant, { steps: [{ id: "a", run: "true" }] });
  await signIn("admin");
  for (const path of [`/runs/${run}`, `/runs/${run}/steps/a`, `/tenants/${other}`, `/tenants/${other}/settings/secrets`]) {
    await page.goto(path);
    await expect(page.getByText(/^(Run|Tenant) not found$/)).toBeVisible();
  }
  for (const path of [`/runs/${own}/compare/${run}`, `/audit?run=${run}`, `/audit?tenant=${other}`]) {
    await page.goto(path);
    await expect(page.getByRole("alert")).toContainText("There is no");
    await expect(page.getByText("confidential")).toHaveCount(0);
  }
});

test("artifacts show their expiry, and an expired one has no download", async ({ page, fleet, tenant, signIn }) => {
  const artifacts = [{ paths: ["old"], expire: "1ms" }, { paths: ["fresh"], expire: "30d" }, { paths: ["kept"] }];
  const run = await fleet.submit(tenant, { steps: [{ id: "a", run: "touch old fresh kept", artifacts }] });
  await fleet.finished(run);
  await signIn("member");
  await page.goto(`/runs/${run}/artifacts`);
  for (const [file, text] of Object.entries({ old: "Expired", fresh: "in 30 days", kept: "Never" })) {
    await expect(page.getByRole("row").filter({ has: page.getByText(file, { exact: true }) })).toContainText(text);
  }
  await expect(button(page, "Download fresh")).toBeVisible();
  await expect(button(page, "Download old")).toHaveCount(0);
});

test("a step's page has the files that it wrote to LOG_PATH", async ({ page, fleet, tenant, signIn }) => {
  const sign = `--aws-sigv4 aws:amz:us-east-1:s3 -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" -H "x-amz-content-sha256: UNSIGNED-PAYLOAD"`;
  const script = `curl -fsS ${sign} -X PUT -d dumped "$AWS_ENDPOINT_URL_S3/$(echo $LOG_PATH | cut -c6-)/core/app.dump"`;
  const run = await fleet.submit(tenant, { steps: [{ id: "a", run: script }] });
  await fleet.finished(run);
  await signIn("viewer");
  await page.goto(`/runs/${run}/steps/a?view=details`);
  await expect(page.getByRole("region", { name: "Files in LOG_PATH" }).getByRole("row")).toHaveCount(2);
  const request = page.context().waitForEvent("request", (each) => each.url().includes("app.dump"));
  await button(page, "Download core/app.dump").click();
  expect(await (await fetch((await request).url())).text()).toBe("dumped");
});

test("HTML in logs, names and artifacts stays text", async ({ page, fleet, tenant, signIn }) => {
  const html = "<img src=x onerror=window.ran=1><script>window.ran=1</script>";
  const script = `echo '${html}'; echo '::group::${html}'; echo 'error: ${html}'; printf '\\033]8;;javascript:window.ran=1\\007link\\n'; echo '${html}' > page.html; exit 1`;
  const step = { id: "a", name: html, run: script, artifacts: [{ paths: ["page.html"], when: "always" }] };
  const run = await fleet.submit(
    tenant,
    { description: html, params: { text: { default: html, description: html } }, steps: [step] },
    commit("<b>bold</b>"),
  );
  await fleet.finished(run);
  await signIn("member");
  for (const tab of ["", "/graph", "/timeline", "/workflow", "/steps/a?view=details"]) {
    await page.goto(`/runs/${run}${tab}`);
    await expect(page.getByText(html).first()).toBeVisible();
    if (tab === "") await expect(logLines(page).getByText("link", { exact: true })).toBeVisible();
    await expect(page.getByRole("main").locator("img, script, b, a[href^=javascript]")).toHaveCount(0);
    expect(await page.evaluate(() => "ran" in window)).toBe(false);
  }

  const request = page.context().waitForEvent("request", (each) => each.url().includes("page.html"));
  await button(page, "Download page.html").click();
  const artifact = new URL((await request).url());
  expect(artifact.origin).not.toBe(fleet.url);
  expect(await (await fetch(artifact)).text()).toContain(html);
});
