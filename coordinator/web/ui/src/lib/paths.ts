const part = encodeURIComponent;

export function withQuery(path: string, query: Record<string, string | number | undefined>): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) if (value) search.set(name, String(value));
  return search.size > 0 ? `${path}?${search.toString()}` : path;
}

/** Identifies a service in an environment, or one of its sandboxes. */
export interface ServiceKey {
  service: string;
  environment: string;
  sandbox?: string;
}

/** Names a workflow of a repository. The directory is that of a monorepo. */
export interface WorkflowKey {
  tenant: string;
  repository: string;
  directory: string;
  name: string;
  /** Identifies its repository and file. Without it, the names select the runs. */
  key: string;
}

/** The URLs of pages. The CLI and forge statuses link to them, so they never change. */
export const paths = {
  run: (run: string, tab?: string) => `/runs/${part(run)}${tab ? `/${tab}` : ""}`,
  step: (run: string, step: string, query: { attempt?: number; view?: string } = {}) =>
    withQuery(`/runs/${part(run)}/steps/${part(step)}`, query),
  compare: (run: string, other: string) => `/runs/${part(run)}/compare/${part(other)}`,
  workflow: ({ tenant, repository, directory, name, key }: WorkflowKey, query: Record<string, string> = {}) =>
    withQuery(`/workflows/${part(tenant)}`, { repository, directory, name, key, ...query }),
  tenant: (tenant: string, tab?: string) => `/tenants/${part(tenant)}${tab ? `/${tab}` : ""}`,
  settings: (tenant: string, section: string) => `/tenants/${part(tenant)}/settings/${section}`,
  service: (service: string, tab?: string) => `/services/${part(service)}${tab ? `/${tab}` : ""}`,
  environment: ({ service, environment, sandbox }: ServiceKey, section?: string, query: Record<string, string | number> = {}) =>
    withQuery(`/services/${part(service)}/environments/${part(environment)}${section ? `/${section}` : ""}`, { sandbox, ...query }),
  map: (environment: string, query: Record<string, string> = {}) => withQuery(`/map/${part(environment)}`, query),
  agent: (agent: string) => `/fleet/agents/${part(agent)}`,
  promotion: (id: string) => `/promotions/${part(id)}`,
  pull: (repo: string, number: number) => `/pulls/${part(repo)}/${number}`,
  commit: (sha: string) => `/commits/${part(sha)}`,
  policy: (name: string, tenant: string, version?: number) => withQuery(`/policies/${part(name)}`, { tenant, version }),
  /** The reference is a page's name with an optional anchor, such as "ci/caches#retention". */
  manual: (reference = "") => (reference ? `/docs/${reference}` : "/docs"),
  signIn: (next: string) => withQuery("/signin", { next: next === "/" ? "" : next }),
};

/** Returns the URL of the page of the manual that a command such as `slipway docs ci/caches` prints. */
export function citedPage(command: string): string | undefined {
  const reference = /^slipway docs ((?:[a-z]+\/[a-z-]+|changelog)(?:#[\w-]+)?)$/.exec(command)?.[1];
  return reference && paths.manual(reference);
}

/** Returns a URL from the server only if it is safe to navigate to. */
export function httpUrl(url: string): string | undefined {
  return /^https?:\/\//i.test(url) ? url : undefined;
}
