import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { IdentityService } from "@proto/identity_pb";
import type { Fleet } from "./fleet";
import { Gitea, password } from "./gitea";

/** The organization acme on Gitea, whose developer "dev" pushes. It is what exists before Slipway is set up. */
export class Team {
  readonly gitea = new Gitea();

  async start(...repositories: string[]): Promise<void> {
    await this.gitea.start();
    for (const username of ["dev", "ben"]) {
      await this.gitea.call("operator", "POST /admin/users", {
        username,
        password,
        email: `${username}@example.com`,
        must_change_password: false,
      });
    }
    await this.gitea.call("dev", "POST /orgs", { username: "acme" });
    for (const name of repositories)
      await this.gitea.call("dev", "POST /orgs/acme/repos", { name, auto_init: true, default_branch: "main" });
  }

  /** Commits files to a repository's default branch. */
  async push(repository: string, message: string, files: Record<string, string>): Promise<void> {
    const contents = `/repos/acme/${repository}/contents`;
    const changes = Object.entries(files).map(async ([path, text]) => {
      const old = await this.gitea.call<{ sha: string }>("dev", `GET ${contents}/${path}`).catch(() => undefined);
      return { operation: old ? "update" : "create", path, sha: old?.sha, content: btoa(text) };
    });
    await this.gitea.call("dev", `POST ${contents}`, { message, files: await Promise.all(changes) });
  }
}

/** Copies the local test image into a tenant's part of the cluster's registry, which stands in for Docker Hub. An admin's tags are protected. */
export async function publishBusybox(fleet: Fleet, tenant: string): Promise<void> {
  const { secret } = await fleet.api(IdentityService).createToken({ tenant, user: "base-images", role: "admin" });
  const { host } = new URL(fleet.url);
  const image = `${host}/${tenant}/busybox:1.37`;
  const docker = (...args: string[]) =>
    execFileSync("docker", ["--config", join(fleet.directory, "docker"), ...args], { input: secret, stdio: "pipe" });
  docker("login", "--username", "token", "--password-stdin", host);
  docker("tag", "slipway-test/busybox:latest", image);
  try {
    docker("push", image);
  } finally {
    docker("rmi", image);
  }
}
