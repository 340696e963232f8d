import { type ChildProcess, spawn, type SpawnOptions } from "node:child_process";
import { once } from "node:events";
import { chmodSync, existsSync, mkdtempSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";

export function findProgram(...names: string[]): string | undefined {
  const directories = process.env.PATH?.split(delimiter) ?? [];
  return names.flatMap((name) => directories.map((directory) => join(directory, name))).find(existsSync);
}

export async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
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
  }
}
