import { useState } from "react";
import type { Verdict } from "@proto/policy_pb";
import type { ShippedChanges } from "@proto/promotions_pb";
import { Button } from "@/components/Button";
import { CommitLink, OutsideLink } from "@/components/Links";
import { Ago } from "@/components/Time";
import { Conditions } from "@/features/policies/Conditions";
import { count, sentence } from "@/lib/format";
import "./promotions.css";

/** Shows the gates of a promotion beside the commits that it ships. */
export function Shipment({ verdict, changes }: { verdict: Verdict | undefined; changes: ShippedChanges | undefined }) {
  return (
    <div className="shipment">
      <div>
        <h3>Gates</h3>
        <Conditions verdict={verdict} none="No gate applies." />
      </div>
      <div>
        <Commits changes={changes} />
      </div>
    </div>
  );
}

const shownCommits = 8;

export function Commits({ changes }: { changes: ShippedChanges | undefined }) {
  const [all, setAll] = useState(false);
  const { commits = [], fromRelease = "", more = false, unknown = "" } = changes ?? {};
  const shown = all ? commits : commits.slice(0, shownCommits);
  return (
    <>
      <h3>
        {commits.length > 0 ? `${more ? "More than " : ""}${count(commits.length, "commit")}` : "Commits"}
        {fromRelease && ` since ${fromRelease}`}
      </h3>
      {commits.length === 0 ? (
        <p className="muted">{sentence(unknown) || (changes ? "No new commits." : "The commits are not known.")}</p>
      ) : (
        <ul className="commits">
          {shown.map(({ sha, subject, author, time, url }) => (
            <li key={sha}>
              <CommitLink sha={sha} />
              <div className="lines">
                <span>{subject}</span>
                <small className="meta">
                  <span>
                    {author}
                    {author && time && ", "}
                    <Ago at={time} />
                  </span>
                  <OutsideLink url={url}>Diff</OutsideLink>
                </small>
              </div>
            </li>
          ))}
        </ul>
      )}
      {commits.length > 0 && unknown && <p className="muted">{sentence(unknown)}</p>}
      {shown.length < commits.length && <Button onClick={() => setAll(true)}>Show {commits.length - shown.length} more</Button>}
    </>
  );
}
