import { join } from "node:path";
import { expect, type Locator, type Page } from "@playwright/test";
import axe from "axe-core";

/** If set, a screenshot of every page is saved in this directory. */
export const screenshots = process.env.SCREENSHOTS;

/** Checks that a page has no serious axe violation, or with `strict` none at all, and does not scroll sideways. */
export async function checkAppearance(page: Page, name: string, strict = false) {
  if (screenshots) await page.screenshot({ path: join(screenshots, `${name}.png`) });
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  const violations = await page.evaluate(async (all) => {
    const results = await (window as unknown as { axe: typeof axe }).axe.run({ resultTypes: ["violations"], preload: false });
    return results.violations
      .filter(({ impact }) => all || impact === "serious" || impact === "critical")
      .flatMap(({ id, nodes }) => nodes.slice(0, 3).map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary ?? ""}`));
  }, strict);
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

/** Checks a page in both themes, at a desktop's and a phone's width, for violations of any impact. `inspect` runs before each check. */
export async function checkEveryVariant(page: Page, name: string, inspect?: (phone: boolean) => Promise<void>) {
  for (const phone of [true, false]) {
    await page.setViewportSize(phone ? { width: 390, height: 800 } : { width: 1360, height: 820 });
    await expect(page.getByRole("button", { name: "Menu", exact: true })).toHaveCount(Number(phone));
    await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
    for (const colorScheme of ["dark", "light"] as const) {
      await page.emulateMedia({ colorScheme });
      await inspect?.(phone);
      await checkAppearance(page, `${colorScheme}-${phone ? "phone" : "desktop"}-${name}`, true);
    }
  }
}

/** Returns the texts that are cut off within the elements that a locator matches. */
export function cutTexts(within: Locator): Promise<string[]> {
  return within.evaluateAll((roots) =>
    roots
      .flatMap((root) => [root, ...root.querySelectorAll("*")])
      .filter((each) => each.clientWidth > 0 && (each.scrollWidth > each.clientWidth + 1 || each.scrollHeight > each.clientHeight + 1))
      .map((each) => each.textContent),
  );
}
