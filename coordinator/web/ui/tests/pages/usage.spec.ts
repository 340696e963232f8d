import { create, toBinary } from "@bufbuild/protobuf";
import { IdentityService } from "@proto/identity_pb";
import { GetUsageResponseSchema } from "@proto/usage_pb";
import { checkAppearance } from "../support/appearance";
import { expect, openPage, test } from "../support/test";

test("usage shows a tenant's own attempts and flaky tests", async ({ page, fleet, tenant, signIn }) => {
  const report = `<testsuite name="cart"><testcase name="&lt;b&gt;total"><flakyFailure/></testcase></testsuite>`;
  const steps = [
    { id: "unit", run: `echo '${report}' > junit.xml`, tests: ["junit.xml"] },
    { id: "lint", needs: ["unit"], run: "false" },
  ];
  await signIn("viewer");
  await page.goto("/");
  await openPage(page, "Runs", "Usage");
  await expect(page.getByText("No finished attempts in this period")).toBeVisible();

  await fleet.api(IdentityService).createTenant({ id: `${tenant}-other`, grants: ["host_access"] });
  await fleet.finished(await fleet.submit(`${tenant}-other`, { steps }));
  const run = await fleet.submit(tenant, { steps });
  await fleet.finished(run);
  await expect(async () => {
    await page.reload();
    await expect(page.getByText("50% of 2 attempts")).toBeVisible();
  }).toPass();
  await page.getByLabel("Group by").selectOption("step");
  await expect(page.getByRole("row", { name: /^lint/ })).toContainText("100%");
  const flaky = page.getByRole("row", { name: /<b>total/ });
  await expect(flaky).toContainText("1 of 1 run");
  await expect(flaky.getByRole("link")).toHaveAttribute("href", `/runs/${run}/tests`);
  await expect(page.getByRole("main")).not.toContainText(`${tenant}-other`);
  for (const width of [1280, 1050, 810, 390]) {
    await page.setViewportSize({ width, height: width < 800 ? 2700 : 1300 });
    await checkAppearance(page, `usage-${width}`);
  }
  await page.getByLabel("Period").selectOption("7d");
  await expect(page.getByRole("figure").first().getByRole("img")).toHaveCount(7);

  const today = new Date().toISOString().slice(0, 10);
  await page.getByLabel("Period").selectOption("Yesterday");
  await expect(page.getByText("No finished attempts in this period")).toBeVisible();
  await expect(page.getByText("No flaky tests in this period")).toBeVisible();
  await page.getByLabel("Last day").fill(today);
  await expect(page.getByRole("figure").first().getByRole("img")).toHaveCount(2);
  await page.getByLabel("First day").fill(today);
  await expect(page.getByRole("figure").first().getByRole("img")).toHaveCount(1);
  await checkAppearance(page, "usage-one-day");
  await page.getByLabel("Last day").fill("2020-01-01");
  await expect(page.getByRole("main")).toContainText("before it begins");

  const body = Buffer.from(toBinary(GetUsageResponseSchema, create(GetUsageResponseSchema, { warnings: ["cannot read a summary"] })));
  await page.route("**/slipway.v1.UsageService/GetUsage*", (route) => route.fulfill({ contentType: "application/proto", body }));
  await page.reload(); // like an older leader, the response has no last day
  await expect(page.getByRole("main").getByRole("alert")).toContainText("does not support a last day");
  await page.getByLabel("Period").selectOption("7d");
  await expect(page.getByRole("main").getByRole("alert")).toContainText("Cannot read a summary");
});
