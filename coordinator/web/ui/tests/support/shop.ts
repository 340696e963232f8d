import { execFileSync } from "node:child_process";
import { EnvironmentService } from "@proto/hosting_pb";
import { ForgeService, RepoService } from "@proto/repos_pb";
import type { Fleet } from "./fleet";
import { Gitea, password } from "./gitea";
import { expect } from "./test";

/** Returns the ID of the image that deploy/test-images.sh builds. An image that is named by its ID is never pulled. */
export function busybox(): string {
  return execFileSync("docker", ["image", "inspect", "--format", "{{.Id}}", "slipway-test/busybox:latest"], { encoding: "utf8" }).trim();
}

const build = `
name: build
on: { push: { branches: [main] }, pull_request: {} }
steps: [{ id: test, executor: process, timeout: 2m, run: "true" }]
`;

const smoke = `
name: smoke
steps: [{ id: probe, executor: process, timeout: 2m, run: "if grep broken .slipway/service.yaml; then exit 1; fi" }]
`;

/** Its last step waits for an agent that does not exist. */
const preview = (image: string) => `
name: preview
on: { dispatch: true }
steps:
  - { id: ship, deploy: beta, image: "${image}" }
  - { id: integration, needs: [ship], tags: { gpu: none }, image: "${image}", timeout: 2m, services: [{ id: db, image: "${image}" }], run: "true" }
`;

const serviceFile = (image: string, greeting: string) => `
service: storefront
release: { workflow: build, image: "${image}" }
deploy:
  command: |
    mkdir -p /www && echo "$GREETING" > /www/index.html
    echo "serving $GREETING"
    echo '<img src=x onerror=alert(1)>'
    exec httpd -f -p 8080 -h /www
  port: 8080
  env: { GREETING: ${greeting} }
  health: { http: /, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
peers: [stock]
verify: smoke
environments:
  sandbox: { from: pull_request, peers_from: beta }
pipeline: [beta, prod]
`;

/** The Gitea repository acme/shop, whose service "storefront" goes through beta to prod. */
export class Shop {
  private readonly gitea = new Gitea();
  private readonly image = busybox();
  /** The ID of the repository's link. */
  link = "";

  constructor(
    private readonly fleet: Fleet,
    private readonly tenant: string,
  ) {}

  async start(): Promise<void> {
    const { gitea, fleet, tenant } = this;
    await gitea.start();
    await gitea.call("operator", "POST /admin/users", { username: "dev", password, email: "dev@example.com", must_change_password: false });
    await gitea.call("dev", "POST /orgs", { username: "acme" });
    await gitea.call("dev", "POST /orgs/acme/repos", { name: "shop", auto_init: true, default_branch: "main" });
    await fleet.api(ForgeService).addForge({ kind: "gitea", url: gitea.url, token: await gitea.token("operator") });
    for (const [name, tier] of Object.entries({ sandbox: "development", beta: "staging", prod: "production" })) {
      await fleet.api(EnvironmentService).createEnvironment({ name, settings: { tier } });
    }
    const repos = fleet.api(RepoService);
    this.link = (await repos.linkRepo({ tenant, url: `${gitea.url}/acme/shop` })).repo?.id ?? "";
    await expect.poll(async () => (await repos.listRepos({ tenant })).repos[0]?.ready).toBe(true);
  }

  async stop(): Promise<void> {
    await this.gitea.stop();
  }

  /** Pushes the service to main. */
  async addService(): Promise<void> {
    const files = { build, smoke, preview: preview(this.image), service: serviceFile(this.image, "hello") };
    await this.gitea.call("dev", "POST /repos/acme/shop/contents", {
      message: "Add the storefront",
      files: Object.entries(files).map(([name, text]) => ({ operation: "create", path: `.slipway/${name}.yaml`, content: btoa(text) })),
    });
  }

  /** Opens pull request 1, which changes the greeting. */
  async propose(title: string, greeting: string): Promise<void> {
    const path = "/repos/acme/shop/contents/.slipway/service.yaml";
    const { sha } = await this.gitea.call<{ sha: string }>("dev", `GET ${path}`);
    await this.gitea.call("dev", `PUT ${path}`, {
      sha,
      message: title,
      new_branch: "greeting",
      content: btoa(serviceFile(this.image, greeting)),
    });
    await this.gitea.call("dev", "POST /repos/acme/shop/pulls", { title, head: "greeting", base: "main" });
  }

  /** Changes the greeting on main. One with the word "broken" fails verification. */
  async push(message: string, greeting: string, secrets: string[] = []): Promise<void> {
    const path = "/repos/acme/shop/contents/.slipway/service.yaml";
    const { sha } = await this.gitea.call<{ sha: string }>("dev", `GET ${path}`);
    const text = serviceFile(this.image, greeting).replace("  port:", `  secrets: [${secrets.join()}]\n  port:`);
    await this.gitea.call("dev", `PUT ${path}`, { sha, message, content: btoa(text) });
  }

  /** Opens a pull request that adds one file. */
  async proposeFile(title: string): Promise<void> {
    const branch = title.replace(/\W/g, "");
    await this.gitea.call("dev", `POST /repos/acme/shop/contents/${branch}`, { message: "wip", new_branch: branch, content: btoa(title) });
    await this.gitea.call("dev", "POST /repos/acme/shop/pulls", { title, head: branch, base: "main" });
  }

  async comment(number: number, body: string): Promise<void> {
    await this.gitea.call("dev", `POST /repos/acme/shop/issues/${number}/comments`, { body });
  }

  async approveAndMerge(): Promise<void> {
    await this.gitea.call("operator", "POST /repos/acme/shop/pulls/1/reviews", { event: "APPROVED" });
    await this.gitea.call("dev", "POST /repos/acme/shop/issues/1/comments", { body: "/merge" });
  }
}
