// A client that knows Slipway only through schema.d.ts, which openapi-typescript generates from /openapi.json.
import createClient from "openapi-fetch";
import type { components, paths } from "./schema.js";

declare const process: { env: Record<string, string | undefined> };
const { URL: baseUrl, TOKEN: token = "", IMAGE: image } = process.env;

const connect = (secret: string) => createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${secret}` } });
const admin = connect(token);

function ok<T>({ data, error }: { data?: T; error?: components["schemas"]["Error"] }): T {
  if (data === undefined) throw new Error(`${error?.code}: ${error?.message}`);
  return data;
}

function same(what: string, got: unknown, want: unknown): void {
  if (JSON.stringify(got) !== JSON.stringify(want)) throw new Error(`${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
}

async function submit(): Promise<string> {
  const workflow_yaml = "{name: generated, timeout: 5m, steps: [{executor: process, run: 'true'}]}";
  const id = ok(await admin.POST("/slipway.v1.RunService/SubmitRun", { body: { workflow_yaml } })).run?.id ?? "";
  for (;;) {
    const { run } = ok(await admin.POST("/slipway.v1.RunService/WatchRun", { body: { run: id, final: true, wait_seconds: 20 } }));
    if (!run?.final) continue;
    same("the run", run.state, "passed");
    return id;
  }
}

/** Signs a new member in, and returns a client with a personal token. */
async function member(user: string) {
  const { url = "" } = ok(await admin.POST("/slipway.v1.UserService/CreateSignInLink", { body: { user } }));
  ok(await admin.POST("/slipway.v1.MemberService/SetRoleBinding", { body: { tenant: "default", user, role: "member" } }));
  const cookies = (await fetch(url, { redirect: "manual" })).headers.get("set-cookie") ?? "";
  const browser = connect(/session[^=]*=([^;]+)/.exec(cookies)?.[1] ?? "");
  return connect(ok(await browser.POST("/slipway.v1.PersonalTokenService/CreatePersonalToken", { body: { name: "script" } })).secret ?? "");
}

async function awaitPromotion(id: string, reached: (promotion: components["schemas"]["Promotion"]) => boolean | undefined) {
  for (let version: string | undefined; ; ) {
    const response = ok(await admin.POST("/slipway.v1.PromotionService/GetPromotion", { body: { id, version, wait_seconds: 20 } }));
    if (response.promotion && (response.promotion.done || reached(response.promotion))) return response.promotion;
    version = response.version;
  }
}

// Submit and page. The run that is added between the pages shifts nothing.
const submitted = [await submit(), await submit(), await submit()];
const listed: unknown[] = [];
let pages = 0;
for (let page_token: string | undefined = ""; page_token !== undefined; pages++) {
  const body: components["schemas"]["ListRunsRequest"] = { workflow: "generated", page_size: 2, page_token };
  const page = ok(await admin.POST("/slipway.v1.RunService/ListRuns", { body }));
  listed.push(...(page.runs ?? []).map((run) => run.id));
  page_token = page.next_page_token;
  if (pages === 0) await submit();
}
same("the listed runs", listed, submitted.reverse());
same("the number of pages", pages, 2);

// Deploy and approve.
const environment = "generated";
ok(await admin.POST("/slipway.v1.EnvironmentService/CreateEnvironment", { body: { name: environment, settings: { tier: "staging" } } }));
const service_yaml = `
service: generated
deploy: { command: [httpd, -f, -p, "8080"], port: 8080, health: { tcp: true, healthy_after: 0s }, stop: { grace: 1s } }
environments: { generated: { approvals: { count: 1 } } }`;
const id = ok(await admin.POST("/slipway.v1.DeployService/Deploy", { body: { environment, service_yaml, image } })).promotion?.id ?? "";
// The revision changes when a host has resolved the tag to a digest.
const { needs_approval, revision } = await awaitPromotion(id, ({ verdict }) => verdict?.conditions?.every(({ gate }) => gate !== "digest"));
same("needs_approval", needs_approval, true);
const refused = await admin.POST("/slipway.v1.PromotionService/ApprovePromotion", { body: { id, revision } });
same("an API token's approval", refused.error?.details?.[0]?.debug?.kind, "forbidden");
ok(await (await member("ben")).POST("/slipway.v1.PromotionService/ApprovePromotion", { body: { id, revision } }));
same("the promotion", (await awaitPromotion(id, () => false)).state, "succeeded");
same("healthy instances", ok(await admin.POST("/slipway.v1.HostingService/GetService", { body: { environment } })).service?.healthy, 1);

// The types refuse what the server refuses.
// @ts-expect-error: the field is called page_size
const wrong: components["schemas"]["ListRunsRequest"] = { pagesize: 2 };
const misspelled = await admin.POST("/slipway.v1.RunService/ListRuns", { body: wrong });
same("an unknown field", misspelled.error?.details?.[0]?.debug?.kind, "invalid");

// Retire.
ok(await admin.POST("/slipway.v1.RemovalService/RetireService", { body: { service: "generated" } }));
for (let version: string | undefined; ; ) {
  const list = ok(await admin.POST("/slipway.v1.HostingService/ListServices", { body: { environment, version, wait_seconds: 20 } }));
  if (!list.services) break;
  version = list.version;
}
const again = await admin.POST("/slipway.v1.DeployService/Deploy", { body: { environment, service_yaml, image } });
same("a deployment of the retired service", again.error?.message?.includes("was retired"), true);
