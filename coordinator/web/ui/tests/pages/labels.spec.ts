import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { ListRunsRequestSchema, ListRunsResponseSchema, RunService } from "@proto/api_pb";
import { checkBothWidths } from "../support/appearance";
import { button, expect, test } from "../support/test";

test("runs are found by label and day", async ({ page, fleet, tenant, signIn }) => {
  const workflowYaml = "{name: tagged, checkout: false, steps: [{id: a, executor: process, run: 'true'}]}";
  const { run } = await fleet.api(RunService).submitRun({ tenant, workflowYaml, labels: { order: "a=1" } });
  await signIn("member");
  await page.goto(`/tenants/${tenant}`);
  await button(page, "More filters").click();
  const label = page.getByRole("searchbox", { name: "Label" });
  const none = page.getByText("No run matches");
  await label.fill("order=2");
  await expect(none).toBeVisible();
  await label.fill("order=a=1");
  await expect(page.getByRole("link", { name: /tagged/ }).first()).toBeVisible();
  await checkBothWidths(page, "runs-by-label");
  await page.getByLabel("Last day").fill("2020-01-01");
  await expect(none).toBeVisible();
  await page.goto(`/runs/${run?.id ?? ""}`);
  await expect(page.getByText("order=a=1")).toBeVisible();
});

test("a label that no recent run has is searched in the archive", async ({ page, fleet, tenant, signIn }) => {
  const workflowYaml = "{name: ancient, checkout: false, steps: [{id: a, executor: process, run: 'true'}]}";
  await fleet.api(RunService).submitRun({ tenant, workflowYaml, labels: { order: "1" } });
  await signIn("member");
  // The page sees a cluster that has archived every run.
  await page.route("**/slipway.v1.RunService/ListRuns", (route) => {
    const request = fromBinary(ListRunsRequestSchema, route.request().postDataBuffer() ?? new Uint8Array());
    if (!request.skipArchive) return route.continue();
    const none = toBinary(ListRunsResponseSchema, create(ListRunsResponseSchema, { archiveSkipped: true }));
    return route.fulfill({ contentType: "application/proto", body: Buffer.from(none) });
  });
  await page.goto("/runs");
  await expect(page.getByRole("button", { name: "Include archived runs" })).toBeVisible();
  await button(page, "More filters").click();
  await page.getByRole("searchbox", { name: "Label" }).fill("order=1");
  await expect(page.getByRole("link", { name: /ancient/ }).first()).toBeVisible();
});
