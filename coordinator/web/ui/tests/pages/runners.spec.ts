import { networkInterfaces } from "node:os";
import { ForgeService } from "@proto/repos_pb";
import { UserService } from "@proto/signin_pb";
import { checkBothWidths } from "../support/appearance";
import { Fleet } from "../support/fleet";
import { Gitea } from "../support/gitea";
import { button, expect, submitDialog, test } from "../support/test";

test("a served label shows why its jobs wait", async ({ page }) => {
  test.skip(!process.env.SLIPWAY_TEST_HOST, "a served forge is not on loopback, so this needs the network of .ci/test-host");
  test.slow();
  const [fleet, gitea] = [new Fleet(), new Gitea()]; // a forge belongs to the cluster, which other tests share
  try {
    await Promise.all([fleet.start(), gitea.start(networkInterfaces().eth0?.find(({ family }) => family === "IPv4")?.address)]);
    await fleet.api(ForgeService).addForge({ kind: "gitea", url: gitea.url, token: await gitea.token("operator", "write:organization") });
    await gitea.call("operator", "POST /orgs", { username: "acme" });
    await gitea.call("operator", "POST /orgs/acme/repos", { name: "app", auto_init: true });
    await page.goto((await fleet.api(UserService).createSignInLink({ user: "operator", clusterAdmin: true })).url);

    await page.goto(`${fleet.url}/fleet/runners`);
    await expect(page.getByText("No served labels")).toBeVisible();
    await button(page, "Serve a label").click();
    await checkBothWidths(page, "runners-dialog");
    await submitDialog(page, "Serve", {
      "Organization or repository": `${gitea.url}/acme`,
      Label: "slipway",
      "Maximum concurrent jobs": "1",
    });

    const job = (name: string) => ({ name, "runs-on": "slipway", steps: [{ run: "true" }] });
    const workflow = { on: "push", jobs: { first: job("<b>first</b>"), second: job("second") } };
    await gitea.call("operator", "POST /repos/acme/app/contents/.gitea/workflows/ci.yaml", { content: btoa(JSON.stringify(workflow)) });
    const waits = page.getByRole("region", { name: "Why jobs wait" });
    await expect(waits).toContainText("The runner waits for a host", { timeout: 30_000 });
    await expect(waits).toContainText("its maximum of 1");
    await expect(waits.getByRole("link", { name: "<b>first</b>" })).toHaveAttribute("href", /\/acme\/app\/actions\/runs\/1\//);
    await checkBothWidths(page, "runners");

    await waits.getByRole("link", { name: "Show the runner" }).click();
    await expect(page.getByText("Runner", { exact: true })).toBeVisible();
    await checkBothWidths(page, "runner-run");
    await page.goBack();
    await button(page, "Remove slipway of acme").click();
    await submitDialog(page, "Remove");
    await expect(page.getByText("No served labels")).toBeVisible();
  } finally {
    await page.goto("about:blank");
    await Promise.all([fleet.stop(), gitea.stop()]);
  }
});
