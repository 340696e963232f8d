import { FolderGit2, PenLine } from "lucide-react";
import type { ChangeSummary, PullSummary, Run } from "@proto/types_pb";
import { shortId } from "@/lib/format";
import { OutsideLink } from "./Links";
import "./change.css";

/** Returns the pull request's title, or else the commit's subject. It is empty for old runs. */
export function changeTitle(change: ChangeSummary | undefined): string {
  return change?.pullRequest?.title || change?.pullRequestTitle || change?.subject || "";
}

/** Returns a run's name, such as ci#12, with its directory in a monorepo. An old run has its workflow and the end of its ID. */
export function runName(run: Run): string {
  const name = run.name || `${run.workflow} ${shortId(run.id)}`;
  return run.directory ? `${name} (${run.directory})` : name;
}

/**
 * Shows what a run, release, deployment or promotion contains, or nothing if that is unknown.
 * Text that a client supplied is always marked. `details` adds the author and the repository.
 */
export function Change({ change, details }: { change: ChangeSummary | undefined; details?: boolean }) {
  const title = changeTitle(change);
  if (!change || !(title || details)) return null;
  return (
    <span className="change">
      {title && (
        <span className="change-title">
          <bdi className="truncate" title={title}>
            {title}
          </bdi>
          {change.unverified && <Unverified />}
        </span>
      )}
      {details && (
        <span className="change-details">
          <ChangeDetails change={change} />
        </span>
      )}
    </span>
  );
}

/** Links to a merged pull request on its forge. */
export function PullLink({ pull }: { pull: PullSummary | undefined }) {
  if (!pull) return null;
  return pull.url ? <OutsideLink url={pull.url}>#{pull.number}</OutsideLink> : <span>#{pull.number}</span>;
}

/** Shows the repository, the merged pull request and the author, for a row of facts under the title. */
export function ChangeDetails({ change }: { change: ChangeSummary | undefined }) {
  const pullAuthor = change?.pullRequest?.author;
  return (
    <>
      {change?.repository && (
        <span className="inline" title="Repository">
          <FolderGit2 size={14} />
          <bdi className="truncate">{change.repository}</bdi>
        </span>
      )}
      <PullLink pull={change?.pullRequest} />
      {change && (pullAuthor || change.author) && (
        <span className="inline" title={pullAuthor ? "Author of the pull request" : "Author of the commit"}>
          <PenLine size={14} />
          <bdi className="truncate">{pullAuthor || change.author}</bdi>
          {change.unverified && !changeTitle(change) && <Unverified />}
        </span>
      )}
    </>
  );
}

function Unverified() {
  return (
    <span
      className="change-unverified"
      title="Slipway has not read this description from a linked repository. Whoever started the run could choose it."
    >
      unverified
    </span>
  );
}
