import { once } from "node:events";
import Provider from "oidc-provider";
import { freePort } from "./process";

/** Starts oidc-provider with the client "slipway". Its form accepts any login, with the given groups. */
export async function startOidcProvider(redirectUri: string, groups: Record<string, string[]>): Promise<{ url: string; stop: () => void }> {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const provider = new Provider(url, {
    clients: [{ client_id: "slipway", client_secret: "client-secret", redirect_uris: [redirectUri] }],
    claims: { openid: ["sub"], profile: ["preferred_username"], groups: ["groups"] },
    cookies: { keys: ["cookie-key"] },
    pkce: { required: () => true },
    findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, preferred_username: id, groups: groups[id] ?? [] }) }),
  });
  // Its development form imports a web font.
  provider.use(async (context, next) => {
    await next();
    context.set("Content-Security-Policy", "default-src 'self'; style-src 'unsafe-inline'");
  });
  const server = provider.listen(port, "127.0.0.1");
  await once(server, "listening");
  return { url, stop: () => server.close().closeAllConnections() };
}
