import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { ForgeService } from "@proto/repos_pb";
import { UserService } from "@proto/signin_pb";
import { checkAppearance } from "../support/appearance";
import { freePort } from "../support/process";
import { button, expect, test } from "../support/test";

/** Plays GitHub Enterprise's side of the App manifest flow. Its form confirms the App without a question. */
async function startGitHub() {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const pem = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ type: "pkcs1", format: "pem" });
  const app = { id: 7, slug: "slipway-ci", html_url: `${url}/github-apps/slipway-ci` };
  const answers: Record<string, object> = {
    "POST /api/v3/app-manifests/c0de/conversions": { ...app, pem, webhook_secret: "0123456789abcdef0123" },
    "GET /api/v3/app": app,
  };
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? "", url);
    const call = `${request.method ?? ""} ${decodeURIComponent(pathname)}`;
    void text(request).then((body) => {
      if (call !== "POST /organizations/acme/settings/apps/new") {
        response.writeHead(call in answers ? 200 : 404, { "Content-Type": "application/json" }).end(JSON.stringify(answers[call] ?? {}));
        return;
      }
      const manifest = JSON.parse(new URLSearchParams(body).get("manifest") ?? "") as { redirect_url: string };
      const back = `${manifest.redirect_url}?code=c0de&amp;state=${searchParams.get("state") ?? ""}`;
      response.writeHead(200, { "Content-Type": "text/html" }).end(`<a href="${back}">Create GitHub App</a>`);
    });
  }).listen(port, "127.0.0.1");
  await once(server, "listening");
  return { url, stop: () => server.close().closeAllConnections() };
}

test("an administrator creates a GitHub App, which only that session can connect", async ({ page, browser, fleet }) => {
  const github = await startGitHub();
  const other = await (await browser.newContext()).newPage();
  try {
    for (const each of [page, other]) {
      await each.request.get((await fleet.api(UserService).createSignInLink({ user: "root", clusterAdmin: true })).url, {
        maxRedirects: 0,
      });
    }
    await page.goto("/admin/forges");
    await page.getByRole("link", { name: "Create a GitHub App" }).click();
    await page.getByLabel("Organization").fill("acme");
    await page.getByLabel("GitHub URL").fill(github.url);
    await checkAppearance(page, "github-start");
    await button(page, "Continue on GitHub").click();
    const confirm = page.getByRole("link", { name: "Create GitHub App" });

    await other.goto((await confirm.getAttribute("href")) ?? "");
    await expect(other.getByRole("alert")).toContainText("did not start the registration");

    const answer = page.waitForResponse(/FinishGitHubApp/);
    await confirm.click();
    expect(await (await answer).text()).not.toContain("PRIVATE KEY");
    await expect(page.getByRole("link", { name: "Install the App" })).toHaveAttribute(
      "href",
      `${github.url}/github-apps/slipway-ci/installations/new`,
    );
    await checkAppearance(page, "github-done");
    await page.getByRole("link", { name: "Later" }).click();
    await expect(page.getByRole("row", { name: github.url })).toContainText("slipway-ci[bot] (App 7)");
    await fleet.api(ForgeService).removeForge({ name: "github" });
  } finally {
    await other.context().close();
    github.stop();
  }
});
