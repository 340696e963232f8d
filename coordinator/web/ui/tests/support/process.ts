import { type ChildProcess, spawn, type SpawnOptions } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { chmodSync, existsSync, mkdtempSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";

export function findProgram(...names: string[]): string | undefined {
  const directories = process.env.PATH?.split(delimiter) ?? [];
  return names.flatMap((name) => directories.map((directory) => join(directory, name))).find(existsSync);
}

/**
 * Returns an unused port below the kernel's ephemeral range. An ephemeral port could be taken by an
 * outgoing connection before its server has started, or while it restarts.
 */
export async function freePort(): Promise<number> {
  for (let tries = 1; ; tries++) {
    const port = randomInt(20_000, 32_000);
    const server = createServer().listen(port, "127.0.0.1");
    try {
      await once(server, "listening");
    } catch (error) {
      if (tries < 100) continue;
      throw error;
    }
    await once(server.close(), "close");
    return port;
  }
}

/** Creates a directory that steps can enter even if they run as another user. */
export function scratchDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "slipway-ui-"));
  chmodSync(directory, 0o755);
  return directory;
}

/** A child process whose output is kept. */
export class Process {
  output = "";
  private readonly child: ChildProcess;
  private closed = false;
  readonly exited: Promise<unknown>;

  constructor(binary: string, args: string[], options: SpawnOptions) {
    this.child = spawn(binary, args, { ...options, stdio: ["ignore", "pipe", "pipe"] });
    this.exited = once(this.child, "exit");
    this.child.on("close", () => (this.closed = true));
    for (const stream of [this.child.stdout, this.child.stderr]) stream?.on("data", (data: Buffer) => (this.output += data.toString()));
  }

  /** Polls until the check returns a value, and fails if the process exits first. */
  async until<T>(check: () => T | Promise<T>): Promise<NonNullable<T>> {
    for (;;) {
      const { closed } = this;
      const value = await check();
      if (value) return value;
      if (closed) throw new Error(`${this.child.spawnfile} exited:\n${this.output}`);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  async stop(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.child.kill(signal);
    await this.exited;
    const crash = /^(panic: |fatal error: |.*runtime\/panic\.go:)[^]{0,6000}/m.exec(this.output);
    if (crash) throw new Error(`${this.child.spawnfile} crashed:\n${crash[0]}`);
  }
}
