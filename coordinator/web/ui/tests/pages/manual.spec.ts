import type { Page } from "@playwright/test";
import { checkBothWidths } from "../support/appearance";
import { chooseFromMenu, expect, test } from "../support/test";

const heading = (page: Page, name: string) => page.getByRole("heading", { name, exact: true });
const searchBox = (page: Page) => page.getByRole("searchbox", { name: "Search the manual" });

test("the manual is searched and read without signing in", async ({ page }) => {
  await page.goto("/docs");
  await expect(heading(page, "Slipway manual")).toBeVisible();
  await checkBothWidths(page, "manual-contents");

  await page.keyboard.press("/");
  await page.keyboard.type("rotate gossip key");
  const first = page.getByRole("main").getByRole("link").first();
  await expect(first).toHaveText("Runbooks › Rotate the gossip key");
  await checkBothWidths(page, "manual-search");
  await first.click();
  await expect(page).toHaveURL("/docs/operate/runbooks#rotate-the-gossip-key");
  await expect(heading(page, "Rotate the gossip key")).toBeInViewport();
  await expect(page).toHaveTitle("Runbooks · Slipway");
  await expect(page.getByRole("navigation").getByRole("link", { name: "Runbooks" })).toHaveAttribute("aria-current", "page");

  await page.goBack();
  await expect(searchBox(page)).toHaveValue("rotate gossip key");
  await searchBox(page).fill("cache");
  await searchBox(page).press("Enter");
  await expect(heading(page, "Caches")).toBeInViewport();
  await checkBothWidths(page, "manual-guide");

  await page.goto("/docs/reference/configuration#agent");
  await expect(heading(page, "Agent")).toBeInViewport();
  await expect(page.getByRole("main")).not.toContainText("<!--");
  await page.emulateMedia({ colorScheme: "dark" });
  await checkBothWidths(page, "manual-reference-dark");
});

test("the account's menu leads to the manual, which has images and the changelog", async ({ page, signIn }) => {
  const user = await signIn("viewer");
  await page.goto("/");
  await chooseFromMenu(page, `Account of ${user}`, "Manual");
  await page.getByRole("main").getByRole("link", { name: "Your first fleet" }).click();
  const images = page.getByRole("article").getByRole("img");
  await expect(images).toHaveCount(2);
  for (const image of await images.all()) await expect(image).not.toHaveJSProperty("naturalWidth", 0);
  await checkBothWidths(page, "manual-images");

  await page.goto("/docs/operate/upgrade");
  await page.getByRole("link", { name: "slipway docs changelog" }).first().click();
  await expect(heading(page, "Changelog")).toBeVisible();
  await page.getByRole("link", { name: "Slipway", exact: true }).click();
  await expect(page.getByRole("navigation", { name: "Main" })).toBeVisible();
});

test("a query and an address stay text", async ({ page }) => {
  const markup = '<img src=x onerror="alert(1)"> [cache](/auth/logout)';
  await page.goto(`/docs?q=${encodeURIComponent(markup)}`);
  await expect(heading(page, `Results for “${markup}”`)).toBeVisible();
  await expect(page.getByRole("main").getByRole("img")).toHaveCount(0);
  await searchBox(page).fill("xyzzy");
  await expect(page.getByRole("main")).toContainText("No page matches");

  await page.goto(`/docs/ci/${encodeURIComponent("<b>none")}#%`);
  await expect(page.getByRole("main")).toContainText("The manual has no such page");
});

test("an error links to the page that it cites", async ({ page, signIn }) => {
  await signIn("viewer");
  await page.route("**/slipway.v1.*/ListRuns", (route) =>
    route.fulfill({ status: 400, json: { code: "invalid_argument", message: "see `slipway docs operate/runbooks#rotate-the-ca`" } }),
  );
  await page.goto("/runs");
  await page.getByRole("link", { name: "slipway docs operate/runbooks#rotate-the-ca" }).click();
  await expect(heading(page, "Rotate the CA")).toBeInViewport();
});

test("every link between pages leads to a heading", async ({ page }) => {
  test.slow();
  const groups = (await (await page.request.get("/docs/contents.json")).json()) as { pages: { name: string }[] }[];
  const targets = new Set<string>();
  const links = new Set<string>();
  await page.goto("/docs");
  for (const { name } of groups.flatMap(({ pages }) => pages)) {
    const path = `/docs/${name}`;
    const previous = await page.getByRole("article").elementHandle();
    await page.evaluate((url) => history.pushState(null, "", url), path);
    await page.waitForFunction((old) => !old.isConnected && document.querySelector("article h1"), previous);
    const found = await page.evaluate(() => ({
      ids: [...document.querySelectorAll("article [id]")].map(({ id }) => id),
      links: [...document.querySelectorAll<HTMLAnchorElement>("article a:not([target])")].map((link) => link.pathname + link.hash),
    }));
    for (const target of [path, ...found.ids.map((id) => `${path}#${id}`)]) targets.add(target);
    for (const link of found.links) links.add(link);
  }
  expect(links.size).toBeGreaterThan(500);
  expect([...links].filter((link) => link !== "/docs" && !targets.has(link))).toEqual([]);
});
