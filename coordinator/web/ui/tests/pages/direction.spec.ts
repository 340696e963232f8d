import { create, toBinary } from "@bufbuild/protobuf";
import { GetPromotionResponseSchema } from "@proto/promotions_pb";
import { checkBothWidths } from "../support/appearance";
import { button, expect, test } from "../support/test";

// This fleet has no Docker, so the test supplies the promotion. The pipeline's own tests check what the approval does.
for (const moreRemoved of [false, true]) {
  const outcome = moreRemoved ? "does not confirm an incomplete list of" : "confirms the";
  test(`an approval ${outcome} removed commits`, async ({ page, tenant, signIn }) => {
    await signIn("member");
    const conditions = [
      { gate: "approvals", why: "0 of 1 approvals", source: "service file" },
      { gate: "history", why: "r3 would remove 1 commit of r2 from prod", source: "built-in" },
    ];
    const removed = [{ sha: "5d0c1e7a".repeat(5), subject: "Charge each order once", author: "Developer" }];
    const promotion = {
      id: "p-1",
      tenant,
      service: "api",
      environment: "prod",
      release: "r3",
      via: "pipeline",
      state: "waiting",
      needsApproval: true,
      canApprove: true,
      verdict: { conditions },
      changes: { fromRelease: "r2", removed, moreRemoved },
    };
    const body = Buffer.from(toBinary(GetPromotionResponseSchema, create(GetPromotionResponseSchema, { promotion, version: "1" })));
    let answered = false;
    await page.route(/GetPromotion\b/, async (route) => {
      if (answered) return; // the long poll stays open
      answered = true;
      await route.fulfill({ contentType: "application/proto", body });
    });
    await page.goto("/promotions/p-1");
    await button(page, "Approve").click();
    const dialog = page.getByRole("dialog");
    await expect(dialog).toContainText("Charge each order once");
    await expect(dialog.getByText("Your approval also removes commits from prod")).toHaveCount(moreRemoved ? 0 : 1);
    await expect(dialog.getByText("r3 will still wait")).toHaveCount(moreRemoved ? 1 : 0);
    await checkBothWidths(page, `approve-removal-${String(moreRemoved)}`);
  });
}
