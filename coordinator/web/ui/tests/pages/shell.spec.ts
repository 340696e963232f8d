import { checkAppearance } from "../support/appearance";
import { button, expect, runState, test } from "../support/test";

test("a failed step shows its shell command, and the debug run is labeled", async ({ page, fleet, tenant, signIn }) => {
  const look = async (name: string) => {
    await page.setViewportSize({ width: 390, height: 800 });
    await checkAppearance(page, `light-phone-${name}`);
    await page.setViewportSize({ width: 1280, height: 800 });
    await checkAppearance(page, `light-desktop-${name}`);
  };
  const step = { id: "test", id_tokens: { VAULT_TOKEN: "vault" }, run: "echo left >file; exit 1" };
  const run = await fleet.finished(await fleet.submit(tenant, { steps: [step] }));
  await signIn("member");
  await page.goto(`/runs/${run.id}`);
  await page.getByRole("navigation", { name: "Steps" }).getByRole("link", { name: "test" }).click();
  const command = await page.getByText("slipway step shell").innerText();
  await look("shell-command");
  expect(fleet.cli("runs", "show", run.id)).toContain(command);
  expect(fleet.cli(...command.split(" ").slice(1), "--run", "--", "cat", "file")).toBe("left\n");

  await page.goto(`/runs?tenant=${tenant}`);
  await page.locator(".run-label", { hasText: "Debug" }).click();
  await expect(runState(page)).toHaveText("Canceled");
  await expect(page.getByText("It lacks ID token VAULT_TOKEN")).toBeVisible();
  await expect(page.getByText("with the step's command, although")).toBeVisible();
  await expect(button(page, "Retry")).toHaveCount(0);
  await look("debug-run");
  await page.getByRole("link", { name: run.name, exact: true }).click();
  await expect(runState(page)).toHaveText("Failed");
});
