import { GitBranch, GitCommitHorizontal, GitPullRequest, Tag } from "lucide-react";
import type { Run } from "@proto/types_pb";

/** Shows the branch or tag and the commit of a run. */
export function RunSource({ run }: { run: Run }) {
  const Icon = run.pullRequest ? GitPullRequest : run.tag ? Tag : GitBranch;
  const name = run.pullRequest ? `#${run.pullRequest} ${run.branch}` : run.tag || run.branch;
  return (
    <>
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
