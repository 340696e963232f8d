import { execFileSync } from "node:child_process";
import { chmodSync, chownSync, copyFileSync, existsSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { findProgram, freePort, Process, scratchDirectory } from "./process";

export const password = "correct-horse-battery";

const config = (port: number, address: string, actions: boolean) => `RUN_MODE = prod
[server]
HTTP_ADDR = ${address}
HTTP_PORT = ${port}
ROOT_URL = http://${address}:${port}/
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 20000
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[webhook]
ALLOWED_HOST_LIST = loopback
[queue]
TYPE = channel
[indexer]
ISSUE_INDEXER_TYPE = db
[oauth2]
JWT_SIGNING_ALGORITHM = ES256
[actions]
ENABLED = ${actions}
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
`;

/** A real Gitea on loopback, with the site administrator "operator". */
export class Gitea {
  url = "";
  private readonly directory = scratchDirectory();
  private server: Process | undefined;

  /** With `actionsAt`, Gitea listens on that address and has Actions enabled. */
  async start(actionsAt?: string): Promise<void> {
    const installed =
      findProgram("gitea") ?? join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "slipway/gitea-1.25.5/bin/gitea");
    if (!existsSync(installed)) throw new Error("Gitea is not installed; run .ci/install/forges");
    const port = await freePort();
    const address = actionsAt ?? "127.0.0.1";
    this.url = `http://${address}:${port}`;
    const [binary, ini] = [join(this.directory, "gitea"), join(this.directory, "app.ini")];
    copyFileSync(installed, binary);
    chmodSync(binary, 0o755);
    writeFileSync(ini, config(port, address, actionsAt !== undefined));
    // Gitea refuses to run as root.
    const user = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined;
    if (user) for (const path of [this.directory, ini]) chownSync(path, user.uid, user.gid);
    const options = { ...user, cwd: this.directory, env: { PATH: process.env.PATH, HOME: this.directory, USER: "gitea" } };
    const where = ["--work-path", this.directory, "--config", ini];
    this.server = new Process(binary, ["web", ...where], options);
    await this.server.until(() => fetch(`${this.url}/api/v1/version`).catch(() => undefined));
    const account = ["--username", "operator", "--password", password, "--email", "operator@example.com", "--must-change-password=false"];
    execFileSync(binary, ["admin", "user", "create", "--admin", ...account, ...where], options);
  }

  async stop(): Promise<void> {
    await this.server?.stop();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }

  /** Sends a request such as "GET /user" to the API. */
  async call<T>(user: string, request: string, body?: object): Promise<T> {
    const [method, path = ""] = request.split(" ");
    const headers = { Authorization: `Basic ${btoa(`${user}:${password}`)}`, "Content-Type": "application/json" };
    const response = await fetch(`${this.url}/api/v1${path}`, { method, headers, body: body && JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`Gitea: ${request}: ${response.status} ${text}`);
    return JSON.parse(text || "null") as T;
  }

  async token(user: string, ...moreScopes: string[]): Promise<string> {
    const scopes = ["write:repository", "write:issue", "read:user", ...moreScopes];
    return (await this.call<{ sha1: string }>(user, `POST /users/${user}/tokens`, { name: "slipway", scopes })).sha1;
  }
}
