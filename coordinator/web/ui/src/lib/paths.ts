const part = encodeURIComponent;

export function withQuery(path: string, query: Record<string, string | number | undefined>): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) if (value) search.set(name, String(value));
  return search.size > 0 ? `${path}?${search.toString()}` : path;
}

/** The URLs of pages. The CLI and forge statuses link to them, so they never change. */
export const paths = {
  run: (run: string, tab?: string) => `/runs/${part(run)}${tab ? `/${tab}` : ""}`,
  step: (run: string, step: string, query: { attempt?: number; view?: string } = {}) =>
    withQuery(`/runs/${part(run)}/steps/${part(step)}`, query),
  compare: (run: string, other: string) => `/runs/${part(run)}/compare/${part(other)}`,
  tenant: (tenant: string, tab?: string) => `/tenants/${part(tenant)}${tab ? `/${tab}` : ""}`,
  settings: (tenant: string, section: string) => `/tenants/${part(tenant)}/settings/${section}`,
  signIn: (next: string) => withQuery("/signin", { next: next === "/" ? "" : next }),
};

/** Returns a URL from the server only if it is safe to navigate to. */
export function httpUrl(url: string): string | undefined {
  return /^https?:\/\//i.test(url) ? url : undefined;
}
