import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "@playwright/test";
import { RunService } from "@proto/api_pb";
import { RepoService } from "@proto/repos_pb";
import type { Run } from "@proto/types_pb";
import type { Fleet } from "./fleet";

/** A git repository in the fleet's directory, which a tenant links by its path. */
export class Repository {
  readonly path: string;

  constructor(
    private readonly fleet: Fleet,
    private readonly tenant: string,
    name: string,
  ) {
    this.path = join(fleet.directory, tenant, name);
    mkdirSync(this.path, { recursive: true });
    this.git("init", "--initial-branch=main");
    this.commit({ "README.md": name });
  }

  git(...args: string[]): string {
    const identity = ["-c", "user.name=Ada", "-c", "user.email=ada@example.com"];
    return execFileSync("git", [...identity, ...args], { cwd: this.path, encoding: "utf8", stdio: "pipe" }).trim();
  }

  /** Writes files, deletes those without a text, and returns the new commit. */
  commit(files: Record<string, string | undefined>, subject = "Change the files"): string {
    for (const [name, text] of Object.entries(files)) {
      const file = join(this.path, name);
      mkdirSync(dirname(file), { recursive: true });
      if (text === undefined) rmSync(file);
      else writeFileSync(file, text);
    }
    this.git("add", "-A");
    this.git("commit", "-m", subject);
    return this.git("rev-parse", "HEAD");
  }

  async link(): Promise<void> {
    await this.fleet.api(RepoService).linkRepo({ tenant: this.tenant, url: this.path, pollSeconds: 1 });
  }

  /** Waits until a commit has a number of finished runs, and returns them. */
  async runsOf(sha: string, count = 1): Promise<Run[]> {
    const list = async () => (await this.fleet.api(RunService).listRuns({ tenant: this.tenant, sha })).runs;
    await expect.poll(list).toHaveLength(count);
    return Promise.all((await list()).map(({ id }) => this.fleet.finished(id)));
  }
}
