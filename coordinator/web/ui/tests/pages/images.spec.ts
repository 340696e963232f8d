import { IdentityService } from "@proto/identity_pb";
import { UserService } from "@proto/signin_pb";
import { checkAppearance } from "../support/appearance";
import { button, expect, submitDialog, test } from "../support/test";

test("a member sees images and deletes only unprotected ones", async ({ page, fleet, tenant, signIn }) => {
  await signIn("member");
  await page.goto(`/tenants/${tenant}`);
  await page.getByRole("link", { name: "Images" }).click();
  await expect(page.getByText("No images")).toBeVisible();
  await expect(page.getByText(`docker push ${new URL(fleet.url).host}/${tenant}/NAME:TAG`)).toBeVisible();

  const { secret } = await fleet.api(IdentityService).createToken({ tenant, user: "bot", role: "member" });
  await fleet.pushImage(`${tenant}/web`, "stable", "reviewed");
  await fleet.pushImage(`${tenant}/web`, "preview", "draft", secret);
  await page.reload();
  const [stable, preview] = [page.getByRole("row", { name: "stable" }), page.getByRole("row", { name: "preview" })];
  await expect(stable).toContainText("protected");
  await expect(stable.getByRole("button", { name: "Delete" })).toBeHidden();
  await expect(button(page, "Collect garbage")).toBeHidden();
  await preview.getByRole("button", { name: "Delete" }).click();
  await submitDialog(page, "Delete");
  await expect(preview).toBeHidden();
  await expect(stable).toBeVisible();
});

test("a cluster administrator sets the image quota and collects garbage", async ({ page, fleet, tenant }) => {
  await fleet.pushImage(`${tenant}/web`, "old", "x".repeat(2 ** 20));
  fleet.cli("image", "rm", "--yes", "--tenant", tenant, fleet.cli("image", "ls", "--tenant", tenant, "-o", "name").trim());
  const { url } = await fleet.api(UserService).createSignInLink({ user: `${tenant}-operator`, clusterAdmin: true });
  await page.goto(`${url}&next=/tenants/${tenant}/images`);
  await button(page, "Edit quota").click();
  await submitDialog(page, "Save", { "Size in GiB": "2.5" });
  await expect(page.getByRole("meter", { name: "Storage" })).toHaveAttribute("aria-valuetext", "of 2.5 GiB");
  await button(page, "Collect garbage").click();
  await submitDialog(page, "Collect");
  await expect(page.getByText("freed 1 MiB")).toBeVisible();
});

test("the registry ignores the session cookie", async ({ page, fleet, tenant, signIn }) => {
  await fleet.pushImage(`${tenant}/web`, "v1", "<script>alert(1)</script>");
  await signIn("admin");
  expect((await page.request.get(`/v2/${tenant}/web/manifests/v1`)).status()).toBe(401);
});

test("a cluster administrator configures the image mirror", async ({ page, fleet, tenant }) => {
  const { url } = await fleet.api(UserService).createSignInLink({ user: `${tenant}-operator`, clusterAdmin: true });
  await page.goto(`${url}&next=/admin/mirror`);
  await expect(page.getByRole("row", { name: "docker.io" })).toBeVisible();
  await button(page, "Add registry").click();
  await submitDialog(page, "Save", { Registry: "images.invalid", "User name": "robot", "Password or token": "not-shown" });
  const row = page.getByRole("row", { name: "images.invalid" });
  await expect(row).toContainText("robot");
  expect(fleet.cli("image", "mirror", "show", "-o", "json")).not.toContain("not-shown");
  await checkAppearance(page, "mirror");

  await button(page, "Edit settings").click();
  await page.getByLabel("Pull through the mirror").uncheck();
  await submitDialog(page, "Save", { "Limit in GiB": "2.5" });
  await expect(page.getByText("Off: hosts pull directly")).toBeVisible();
  expect(fleet.cli("image", "mirror", "show")).toMatch(/is off.* of 2\.5 GiB/);

  await row.getByRole("button", { name: "Remove" }).click();
  await submitDialog(page, "Remove");
  await expect(row).toBeHidden();
});
