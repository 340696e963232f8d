import { join } from "node:path";
import { expect, type Page } from "@playwright/test";
import axe from "axe-core";

/** If set, a screenshot of every page is saved in this directory. */
export const screenshots = process.env.SCREENSHOTS;

/** Checks that a page has no serious axe violation and does not scroll sideways. */
export async function checkAppearance(page: Page, name: string) {
  if (screenshots) await page.screenshot({ path: join(screenshots, `${name}.png`) });
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  const violations = await page.evaluate(async () => {
    const results = await (window as unknown as { axe: typeof axe }).axe.run({ resultTypes: ["violations"], preload: false });
    return results.violations
      .filter(({ impact }) => impact === "serious" || impact === "critical")
      .flatMap(({ id, nodes }) => nodes.slice(0, 3).map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary ?? ""}`));
  });
  expect.soft(violations, `accessibility of ${name}`).toEqual([]);
  expect
    .soft(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), `horizontal overflow of ${name}`)
    .toBeLessThanOrEqual(0);
}

/** Checks a page at its current size and at a phone's. */
export async function checkBothWidths(page: Page, name: string) {
  const size = page.viewportSize();
  await checkAppearance(page, name);
  await page.setViewportSize({ width: 390, height: 800 });
  await checkAppearance(page, `${name}-phone`);
  if (size) await page.setViewportSize(size);
}
