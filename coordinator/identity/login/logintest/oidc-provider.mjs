// Runs the npm package oidc-provider on loopback as a sign-in provider for tests.
//
//   node oidc-provider.mjs REDIRECT_URI...
//
// Start it in a directory whose node_modules has the package. It prints one line,
// {"issuer", "client_id", "client_secret"}, and exits when its standard input ends.
// The sign-in form accepts any login, with the comma-separated groups typed there.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

const installed = createRequire(`${process.cwd()}/`).resolve("oidc-provider");
const { default: Provider } = await import(pathToFileURL(installed).href);

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const issuer = `http://127.0.0.1:${server.address().port}`;
const client = { client_id: "slipway", client_secret: randomUUID() };
const groupsOf = new Map();

const provider = new Provider(issuer, {
  clients: [{ ...client, redirect_uris: process.argv.slice(2) }],
  pkce: { required: () => true },
  claims: { openid: ["sub"], profile: ["name", "preferred_username"], email: ["email"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  cookies: { keys: [randomUUID()] },
  jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
  ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
  findAccount: (_, login) => ({
    accountId: login,
    claims: () => ({ sub: login, name: login, preferred_username: login, email: `${login}@example.com`, groups: groupsOf.get(login) }),
  }),
});

const form = `<!doctype html><html lang="en"><title>Test provider</title><form method="post">
<label>Login <input name="login"></label> <label>Groups <input name="groups"></label>
<button>Sign in</button> <button name="deny" value="1">Deny</button></form>`;

async function interact(req, res) {
  const { params } = await provider.interactionDetails(req, res);
  if (req.method === "GET") {
    return res.setHeader("Content-Type", "text/html").end(form);
  }
  const fields = new URLSearchParams(await text(req));
  if (fields.has("deny")) {
    return provider.interactionFinished(req, res, { error: "access_denied" });
  }
  const accountId = fields.get("login");
  groupsOf.set(accountId, (fields.get("groups") ?? "").split(",").filter(Boolean));
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  return provider.interactionFinished(req, res, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const protocol = provider.callback();
server.on("request", (req, res) => {
  if (!req.url.startsWith("/interaction/")) {
    return protocol(req, res);
  }
  interact(req, res).catch((err) => res.writeHead(500).end(String(err)));
});

process.stdin.on("end", () => process.exit(0)).resume();
console.log(JSON.stringify({ issuer, ...client }));
