import type { Page } from "@playwright/test";
import { MergeQueueService, MergeService } from "@proto/merge_pb";
import { PolicyService } from "@proto/policy_pb";
import { PromotionService } from "@proto/promotions_pb";
import { checkBothWidths } from "../support/appearance";
import { Fleet } from "../support/fleet";
import { Shop } from "../support/shop";
import { button, expect, submitDialog, test as base } from "../support/test";

// The shop's forge, environments and policies belong to the cluster, so this test has a fleet of its own.
const test = base.extend({
  fleet: [
    async ({ docker }, use) => {
      const fleet = new Fleet(docker);
      await fleet.start();
      await use(fleet);
      await fleet.stop();
    },
    { scope: "worker", timeout: 120_000 },
  ],
});

test.use({ docker: true });

const titles = [
  "Add gift cards",
  "Round the tax per order",
  "Show the delivery date",
  "Fix the <i>coupon</i> field",
  "Stop charging twice",
];
const [oldest = "", , , , urgent = ""] = titles;

async function check(page: Page, name: string) {
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    await checkBothWidths(page, `${colorScheme}-${name}`);
  }
}

test("the queue, an approval and the history name each change once", async ({ page, fleet, tenant, signIn }) => {
  test.setTimeout(900_000);
  const shop = new Shop(fleet, tenant);
  const pulls = async () => (await fleet.api(MergeService).listPullRequests({ tenant, includeEnded: true })).pullRequests;
  const states = async () => (await pulls()).sort((a, b) => a.number - b.number).map(({ state }) => state);
  const waiting = async () => (await fleet.api(PromotionService).listPromotions({ tenant, needsApproval: true })).promotions;
  const slow = { timeout: 300_000 };
  try {
    await shop.start();
    await fleet
      .api(PolicyService)
      .applyPolicy({ text: "{ policy: prod, applies: { tier: production }, promote: { approvals: { count: 1 } } }" });
    await shop.addService();
    const user = await signIn("admin");
    await page.goto("/approvals");
    await button(page, "Approve").click(slow);
    await submitDialog(page, "Approve");
    await fleet.api(PolicyService).applyPolicy({ text: "{ policy: review, review: { checks: [build] } }" });
    const queue = { tenant, repo: shop.link };
    await fleet.api(MergeQueueService).pauseMergeQueue({ ...queue, reason: "incident" });
    for (const title of titles) await shop.proposeFile(title);
    await expect.poll(async () => (await pulls()).filter(({ verdict }) => verdict?.open).length, slow).toBe(titles.length);

    await test.step("the queue shows positions and priorities, and only an urgent request passes its pause", async () => {
      for (const [i, command] of ["/merge", "/merge", "/merge", "/merge high"].entries()) {
        await shop.comment(i + 1, command);
        await expect.poll(async () => (await states())[i], slow).not.toBe("waiting");
      }
      await page.goto("/pulls");
      await expect(page.getByRole("row", { name: oldest })).toContainText(/by dev.*Position 1/);
      await expect(page.getByRole("row", { name: "coupon" })).toContainText(/Position 2\s*High priority/);
      await check(page, "queue");
      await shop.comment(5, "/merge urgent");
      await expect.poll(states, slow).toEqual(["testing", "queued", "queued", "queued", "merged"]);
      await fleet.api(MergeQueueService).resumeMergeQueue(queue);
      await expect.poll(states, slow).toEqual(titles.map(() => "merged"));
    });

    await test.step("the approval has titles instead of numbers", async () => {
      const last = (await pulls()).find(({ number }) => number === 3)?.mergeCommit;
      await expect.poll(async () => (await waiting()).map(({ commit }) => commit), slow).toEqual([last]);
      await page.goto("/");
      await page.getByText("4 earlier changes").click();
      await expect(page.getByRole("list", { name: "Earlier changes" })).toContainText(`${urgent} #5 by dev`);
      await check(page, "attention-changes");
      await page.goto("/approvals");
      const approval = page.getByRole("region", { name: "to prod" });
      for (const title of titles) await expect(approval.getByText(title)).toHaveCount(1);
      await expect(approval).not.toContainText(/Pull request #|Merge pull request/);
      await check(page, "approval-changes");
      await button(page, "Approve").click();
      await submitDialog(page, "Approve");
    });

    await test.step("the history names the approver, and the pull request says where it runs", async () => {
      await page.goto("/services/storefront/environments/prod/history");
      const row = page.getByRole("row", { name: "Deployment 2" });
      await expect(row).toContainText(`Approved by ${user}`, slow);
      await expect(row).toContainText("Serving", slow);
      await row.getByText("4 earlier changes").click();
      for (const title of titles) await expect(row.getByText(title)).toHaveCount(1);
      await check(page, "history-changes");
      await page.goto("/services/storefront/releases");
      await expect(page.getByRole("row", { name: urgent }).filter({ hasText: "Protected" })).toContainText(/#5\s*dev/);
      await check(page, "releases-changes");
      await page.goto(`/pulls/${shop.link}/1`);
      await expect(page.getByRole("region", { name: "Summary" })).toContainText(`${user} for storefront in prod`);
      await expect(page.getByRole("region", { name: "Summary" })).toContainText(/storefront in prod, as r\d/);
      await check(page, "pull-summary");
    });
  } finally {
    await shop.stop();
  }
});
