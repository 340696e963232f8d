import { execFileSync } from "node:child_process";
import { DeployService } from "@proto/deploy_pb";
import { EnvironmentService } from "@proto/hosting_pb";
import { checkAppearance } from "../support/appearance";
import { button, expect, submitDialog, test } from "../support/test";

/** Returns a self-signed certificate and its key as one PEM text. */
function selfSigned(name: string): string {
  const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-"];
  const subject = ["-subj", "/CN=test", "-addext", `subjectAltName=DNS:${name}`];
  return execFileSync("openssl", ["req", "-x509", "-days", "90", ...key, ...subject], { encoding: "utf8", stdio: "pipe" });
}

test("an admin uploads and deletes a certificate", async ({ page, fleet, tenant, signIn }) => {
  await fleet.api(EnvironmentService).createEnvironment({ name: "secure", settings: { tier: "development" } });
  const serviceYaml = `{ service: portal, deploy: { replicas: 0, port: 80, tls: auto, hosts: [portal.test/app, "*.portal.test"] } }`;
  await fleet.api(DeployService).deploy({ tenant, environment: "secure", image: "localhost:1/portal:1", serviceYaml });
  await signIn("admin");
  await page.goto("/services/portal/environments/secure/https");
  const wildcard = page.getByRole("row", { name: "*.portal.test" });
  await expect(wildcard).toContainText("DNS challenge");

  const pem = selfSigned("*.portal.test");
  await button(page, "Upload certificate").click();
  await page.getByLabel("Certificate chain").fill(pem);
  await page.getByLabel("Private key").fill(selfSigned("other.test"));
  await button(page, "Upload").click();
  await expect(page.getByRole("dialog")).toContainText("does not match");
  await submitDialog(page, "Upload", { "Private key": pem });
  await expect(wildcard).toContainText("uploaded");
  await checkAppearance(page, "certificates");

  await wildcard.getByRole("button", { name: "Delete" }).click();
  await submitDialog(page, "Delete");
  await expect(wildcard).toContainText("DNS challenge");
});
