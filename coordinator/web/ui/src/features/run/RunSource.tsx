import { GitBranch, GitCommitHorizontal, GitMerge, GitPullRequest, Tag } from "lucide-react";
import type { Run } from "@proto/types_pb";
import { Badge } from "@/components/Status";
import { actorName } from "@/lib/format";

/** Starts the refs of the commits that a merge queue tests. */
const mergeTestRef = "refs/slipway/";

/** Shows the branch or tag and the commit of a run. */
export function RunSource({ run }: { run: Run }) {
  const Icon = run.pullRequest ? GitPullRequest : run.tag ? Tag : GitBranch;
  const name = run.pullRequest ? `#${run.pullRequest} ${run.branch}` : run.tag || run.branch;
  return (
    <>
      {run.ref.startsWith(mergeTestRef) && (
        <Badge tone="active" title="It tests the merge that the queue will make">
          <GitMerge size={12} />
          Merge queue
        </Badge>
      )}
      {name && (
        <span className="inline">
          <Icon size={14} />
          <span className="truncate">{name}</span>
        </span>
      )}
      {run.sha && (
        <span className="inline" title={run.dirty ? `${run.sha}, with uncommitted changes` : run.sha}>
          <GitCommitHorizontal size={14} />
          <code>
            {run.sha.slice(0, 8)}
            {run.dirty && "+"}
          </code>
        </span>
      )}
    </>
  );
}

const causes: Record<string, string> = {
  push: "push",
  tag: "new tag",
  pull_request: "pull request",
  schedule: "schedule",
  workflow: "another workflow",
  trigger: "another run",
  promotion: "promotion",
};

/** Names the user who started a run, or the event if Slipway did. */
export function startedBy(run: Run): string {
  return `by ${(run.createdBy.startsWith("system") && causes[run.event]) || actorName(run.createdBy)}`;
}
