import type { ChangeSummary } from "@proto/types_pb";
import { count } from "@/lib/format";
import { PullLink } from "./Change";
import "./change.css";

/** A commit, with its pull request if that is known. */
type Entry = Pick<ChangeSummary, "subject" | "author" | "pullRequest">;

export const entryTitle = ({ pullRequest, subject }: Entry) => pullRequest?.title || subject;
export const entryAuthor = ({ pullRequest, author }: Entry) => pullRequest?.author || author;

/** Keeps only the newest commit of each pull request. */
export function distinctChanges<T extends Entry>(commits: T[]): T[] {
  return commits.filter(
    ({ pullRequest }, i) => !pullRequest || commits.findIndex((other) => other.pullRequest?.number === pullRequest.number) === i,
  );
}

const unfolded = 3;

/** Lists the changes that ship with the latest one, which the caller shows. It folds a long list. */
export function EarlierChanges({ changes, latest }: { changes: Entry[]; latest: ChangeSummary | undefined }) {
  const [first, ...others] = changes;
  const repeatsLatest = first && latest && entryTitle(first) === entryTitle(latest);
  const earlier = repeatsLatest ? others : changes;
  if (earlier.length === 0) return null;
  const list = (
    <ul className="earlier-changes" aria-label="Earlier changes">
      {earlier.map((change, i) => (
        <li key={i}>
          <bdi>{entryTitle(change)}</bdi> <PullLink pull={change.pullRequest} />
          {entryAuthor(change) && (
            <>
              {" "}
              by <bdi>{entryAuthor(change)}</bdi>
            </>
          )}
        </li>
      ))}
    </ul>
  );
  if (earlier.length <= unfolded) return list;
  return (
    <details className="earlier-changes">
      <summary>{count(earlier.length, "earlier change")}</summary>
      {list}
    </details>
  );
}
