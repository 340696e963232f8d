import { queryOptions } from "@tanstack/react-query";
import { withQuery } from "@/lib/paths";

/** The name of the page that lists all others. */
export const contents = "README";

interface Group {
  title: string;
  pages: { name: string; title: string }[];
}

interface Result {
  name: string;
  title: string;
  section: string;
  excerpt: string;
}

async function json<T>(url: string): Promise<T> {
  return (await checked(await fetch(url)).json()) as T;
}

function checked(response: Response): Response {
  if (!response.ok) throw new Error(`the coordinator answered with status ${response.status}`);
  return response;
}

export const groupsQuery = queryOptions({
  queryKey: ["manual", "groups"],
  queryFn: () => json<Group[]>("/docs/contents.json"),
  staleTime: Infinity,
});

/** Reads a page's Markdown, or null if the manual has no such page. */
export function pageQuery(name: string) {
  return queryOptions({
    queryKey: ["manual", "page", name],
    queryFn: async () => {
      const response = await fetch(`/docs/${name}.md`);
      return response.status === 404 ? null : checked(response).text();
    },
    staleTime: Infinity,
  });
}

export function searchQuery(words: string) {
  return queryOptions({
    queryKey: ["manual", "search", words],
    queryFn: () => json<{ results: Result[] }>(withQuery("/docs/search.json", { q: words })),
    staleTime: Infinity,
  });
}
