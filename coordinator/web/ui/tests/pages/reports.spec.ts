import { checkAppearance } from "../support/appearance";
import { button, expect, runState, test } from "../support/test";

test("a run shows failed and flaky tests, findings, and notes that cannot run or load anything", async ({
  page,
  fleet,
  tenant,
  signIn,
}) => {
  const fixed = fleet.gate();
  const failure = `<failure message="want &lt;b&gt;4">at cart.go:12</failure>`;
  const script = `
    echo '<checkstyle><file name="cart.go"><error line="3" column="2" message="unused x" source="vet"/></file></checkstyle>' > lint.xml
    printf '%s\\n\\n' '# Coverage' '<script>alert(1)</script><img src=x onerror=alert(1)>' '![chart](http://127.0.0.1:9/chart.png)' \\
      '[run](javascript:alert(1)) [local](/auth/logout) [data](data:text/html,x) **81%**' > note.md
    printf '| File | Lines |\\n|---|--:|\\n| cart.go | 12 |\\n' >> note.md
    failure='${failure}'
    if ${fixed.isOpen}; then failure=; fi
    echo "<testsuite name='cart'><testcase name='empty'/><testcase name='total' time='1.5'>$failure</testcase></testsuite>" > junit.xml
    [ -z "$failure" ]`;
  const annotations = { checkstyle: "lint.xml", markdown: "note.md" };
  const run = await fleet.submit(tenant, { steps: [{ id: "unit", run: script, tests: ["junit.xml", "more.xml"], annotations }] });
  await fleet.finished(run);
  await signIn("member");

  await page.goto(`/runs/${run}/annotations`);
  const note = page.locator(".markdown");
  await expect(note.getByRole("heading", { name: "Coverage" })).toBeVisible();
  await expect(note.getByRole("cell", { name: "12" })).toHaveCSS("text-align", "right");
  await expect(note).toContainText("<script>alert(1)</script>");
  await expect(note.locator("script, img")).toHaveCount(0);
  await expect(note.getByRole("link")).toHaveText(["Image: chart"]);
  await checkAppearance(page, "markdown");
  await expect(page.getByRole("row", { name: /cart\.go:3:2/ })).toContainText("unused x");

  await page.getByRole("link", { name: "Steps" }).click();
  await page.getByText("Command", { exact: true }).click();
  await expect(page.locator(".step-command pre")).toContainText('[ -z "$failure" ]');
  await page.getByRole("link", { name: "Tests 1 failed" }).click();
  await expect(page.getByText("no file matches more.xml")).toBeVisible();
  await page.getByText("want <b>4").click();
  await expect(page.getByText("at cart.go:12")).toBeVisible();

  fixed.open();
  await button(page, "Retry failed").click();
  await expect(runState(page)).toHaveText("Passed");
  await page.getByRole("link", { name: "Tests" }).click();
  await expect(page.getByRole("row", { name: /total/ })).toContainText("flaky");
  await page.getByLabel("Include earlier attempts").click();
  await expect(page.getByText("1 failed, 3 passed, 0 skipped, 2 flaky")).toBeVisible();
  await page.getByLabel("Result", { exact: true }).selectOption("failed");
  await expect(page.getByRole("row", { name: /cart/ })).toHaveCount(1);
});

test("a run shows its shard plan, and the tests without a result", async ({ page, fleet, tenant, signIn }) => {
  const script = `
    slipway step split '<b>lost.sh' a.sh c.sh d.sh > share
    echo "<testsuite>$(sed "/lost/d; s|.*|<testcase file='&' name='works' time='2'/>|" share)</testsuite>" > junit.xml`;
  const tests = { junit: "junit.xml", missing: "warn" };
  const run = await fleet.submit(tenant, { steps: [{ id: "unit", shards: 2, run: script, tests }] });
  await fleet.finished(run);
  await signIn("viewer");

  await page.goto(`/runs/${run}`);
  await expect(runState(page)).toHaveText("Passed");
  await expect(page.getByText("No result for 1 planned test.")).toBeVisible();
  await page.getByRole("link", { name: "Show the plan" }).click();
  const plan = page.getByRole("region", { name: "Shards of unit" });
  await expect(plan.getByRole("row", { name: /unit-0/ })).toContainText("<b>lost.sh");
  const complete = plan.getByRole("row", { name: /unit-1/ });
  await expect(complete).toContainText(/complete/i);
  await complete.getByText("2 tests").click();
  await expect(complete.locator("pre")).toHaveText("a.sh\nd.sh");
  await page.getByLabel("Result", { exact: true }).selectOption("");
  await expect(page.getByText("3 passed, 0 skipped, 0 flaky, 1 missing")).toBeVisible();
  await checkAppearance(page, "shard-plan");
});
