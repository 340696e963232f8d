import { useState } from "react";
import type { ConfigChange } from "@proto/hosting_pb";
import type { Verdict } from "@proto/policy_pb";
import type { Promotion, ShippedChanges, ShippedCommit } from "@proto/promotions_pb";
import { Button } from "@/components/Button";
import { Change, PullLink } from "@/components/Change";
import { distinctChanges, entryAuthor, entryTitle } from "@/components/Changes";
import { CommitLink, OutsideLink } from "@/components/Links";
import { Callout } from "@/components/Status";
import { Ago } from "@/components/Time";
import { Conditions } from "@/features/policies/Conditions";
import { count, sentence } from "@/lib/format";
import "./promotions.css";

/** Shows what a promotion changes beside its gates. The gates come first only while one is closed. */
export function Shipment({ verdict, changes }: { verdict: Verdict | undefined; changes: ShippedChanges | undefined }) {
  const gates = (
    <div key="gates">
      <h3>Gates</h3>
      <Conditions verdict={verdict} none="No gate applies." foldMet />
    </div>
  );
  const difference = (
    <div key="changes">
      <Difference changes={changes} />
    </div>
  );
  return <div className="shipment">{verdict?.open === false ? [gates, difference] : [difference, gates]}</div>;
}

/** Describes the commit of a promotion's release, unless its shipment lists that commit. */
export function UnlistedChange({ promotion: { change, changes, commit } }: { promotion: Promotion }) {
  const listed = !change?.unverified && changes?.commits.some(({ sha }) => sha === commit);
  return listed ? null : <Change change={change} details />;
}

/** Lists the services that depend on a change which a release lacks. */
export function Dependents({ dependents }: { dependents: string[] }) {
  if (dependents.length === 0) return null;
  return (
    <Callout tone="danger" title="Other services depend on what this removes">
      {dependents.map((line, i) => (
        <span key={i}>{sentence(line)}.</span>
      ))}
    </Callout>
  );
}

/** Shows the commits that a promotion adds and removes, and the settings that it changes. No value is shortened. */
function Difference({ changes }: { changes: ShippedChanges | undefined }) {
  const { commits = [], fromRelease = "", more = false, unknown = "", removed = [], moreRemoved = false, settings = [] } = changes ?? {};
  const real = settings.filter(({ identifier }) => !identifier);
  const identifiers = settings.filter(({ identifier }) => identifier);
  return (
    <>
      {(commits.length > 0 || removed.length === 0) && (
        <>
          <h3>
            {commits.length > 0 ? `${more ? "More than " : ""}${count(distinctChanges(commits).length, "change")}` : "Commits"}
            {fromRelease && ` since ${fromRelease}`}
          </h3>
          {commits.length === 0 ? (
            <p className="muted">{sentence(unknown) || (changes ? "No new commits." : "The commits are not known.")}</p>
          ) : (
            <Commits commits={commits} />
          )}
        </>
      )}
      {commits.length > 0 && unknown && <p className="muted">{sentence(unknown)}</p>}
      {(removed.length > 0 || moreRemoved) && (
        <>
          <h3>Commits that are removed</h3>
          <Commits commits={removed} />
          {moreRemoved && <p className="muted">The list is incomplete.</p>}
        </>
      )}
      {real.length > 0 && (
        <>
          <h3>Settings that change</h3>
          <Settings settings={real} />
        </>
      )}
      {identifiers.length > 0 && (
        <details className="identifiers">
          <summary>{real.length === 0 && "No setting changes. "}Show the release’s identifiers</summary>
          <Settings settings={identifiers} />
        </details>
      )}
    </>
  );
}

function Settings({ settings }: { settings: ConfigChange[] }) {
  return (
    <ul className="setting-changes">
      {settings.map(({ key, from, to }) => (
        <li key={key}>
          {from !== undefined && <del className="tone-danger">{`- ${key}: ${from}`}</del>}
          {to !== undefined && <ins className="tone-success">{`+ ${key}: ${to}`}</ins>}
        </li>
      ))}
    </ul>
  );
}

const shownCommits = 8;

function Commits({ commits }: { commits: ShippedCommit[] }) {
  const [all, setAll] = useState(false);
  const changes = distinctChanges(commits);
  const shown = all ? changes : changes.slice(0, shownCommits);
  return (
    <>
      <ul className="commits">
        {shown.map((commit) => (
          <li key={commit.sha}>
            <CommitLink sha={commit.sha} />
            <div className="lines">
              <bdi>{entryTitle(commit)}</bdi>
              <small className="meta">
                <span>
                  <bdi>{entryAuthor(commit)}</bdi>
                  {entryAuthor(commit) && commit.time && ", "}
                  <Ago at={commit.time} />
                </span>
                <PullLink pull={commit.pullRequest} />
                <OutsideLink url={commit.url}>Diff</OutsideLink>
              </small>
            </div>
          </li>
        ))}
      </ul>
      {shown.length < changes.length && <Button onClick={() => setAll(true)}>Show {changes.length - shown.length} more</Button>}
    </>
  );
}
