import type { Run } from "@proto/types_pb";

type Source = Pick<Run, "id" | "repo" | "sha" | "ref" | "dirty" | "change">;

/**
 * Groups consecutive runs of one commit and ref, which keeps their order. A run whose files or
 * description came from a client stays alone, so that it cannot pass for a run of that commit.
 */
export function groupByCommit<T extends Source>(runs: T[]): T[][] {
  const groups: T[][] = [];
  let previous: string | undefined;
  for (const run of runs) {
    const alone = !run.sha || run.dirty || !run.change || run.change.unverified;
    const key = alone ? run.id : `${run.repo} ${run.sha} ${run.ref}`;
    if (key === previous) groups.at(-1)?.push(run);
    else groups.push([run]);
    previous = key;
  }
  return groups;
}
