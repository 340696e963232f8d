import { Box, GitBranch, GitCommitHorizontal } from "lucide-react";
import type { ReactNode } from "react";
import type { SearchResponse } from "@proto/search_pb";
import { ChangeDetails, changeTitle } from "@/components/Change";
import { StatusIcon } from "@/components/Status";
import { Ago } from "@/components/Time";
import { RunLabel, RunTitle } from "@/features/run/RunList";
import { RunSource } from "@/features/run/RunSource";
import { paths, withQuery } from "@/lib/paths";

export interface Result {
  href: string;
  icon: ReactNode;
  title: ReactNode;
  facts: ReactNode;
}

/** Lists the results of a search in the order of display: services, runs, branches and commits. */
export function resultsOf({ services, runs, branches }: SearchResponse, query: string): Result[] {
  const commits = new Set(runs.map((run) => run.sha).filter((sha) => query.length >= 4 && sha.startsWith(query.toLowerCase())));
  return [
    ...services.map(({ tenant, name }) => ({
      href: paths.service(name),
      icon: <Box size={18} />,
      title: <span className="truncate">{name}</span>,
      facts: `Service of ${tenant}`,
    })),
    ...runs.map((run) => ({
      href: paths.run(run.id),
      icon: <StatusIcon state={run.state} size={18} />,
      title: <RunTitle run={run} showTenant />,
      facts: (
        <>
          {changeTitle(run.change) && <RunLabel run={run} showTenant />}
          <ChangeDetails change={run.change} />
          <RunSource run={run} />
          <Ago at={run.createdAt} />
        </>
      ),
    })),
    ...branches.map(({ tenant, repository, name }) => ({
      href: withQuery(paths.tenant(tenant), { repository, branch: name }),
      icon: <GitBranch size={18} />,
      title: <span className="truncate">{name}</span>,
      facts: `All runs of this branch in ${repository || tenant}`,
    })),
    ...[...commits].map((sha) => ({
      href: paths.commit(sha),
      icon: <GitCommitHorizontal size={18} />,
      title: <code>{sha.slice(0, 8)}</code>,
      facts: "Everything that happened to this commit",
    })),
  ];
}
