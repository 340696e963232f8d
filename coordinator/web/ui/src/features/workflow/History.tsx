import { Link } from "wouter";
import type { RunHistory, RunResult, RunStats } from "@proto/views_pb";
import { count, duration, shortId, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { toneOf } from "@/lib/states";
import "./workflow.css";

function describe({ id, number, branch, state, seconds }: RunResult): string {
  const name = [number ? `#${number}` : shortId(id), branch].filter(Boolean).join(" on ");
  return `${name}: ${words(state).toLowerCase()}${seconds > 0 ? `, ${duration(seconds)}` : ""}`;
}

export function passRate({ passed, failed }: Pick<RunStats, "passed" | "failed">): string {
  return passed + failed > 0 ? `${Math.floor((100 * passed) / (passed + failed))}%` : "–";
}

/** The titles of the cells that History renders. */
export function HistoryTitles({ first }: { first: string }) {
  return (
    <div className="history-row history-titles" aria-hidden>
      <span>{first}</span>
      <span>Last 30 runs</span>
      <span>Usual time</span>
      <span>Pass rate</span>
    </div>
  );
}

/** Draws runs from left to right, with the result as the color and the duration as the height. Their figures follow. */
export function History({ history: { runs, stats } }: { history: RunHistory }) {
  const { passed = 0, failed = 0, medianSeconds = 0 } = stats ?? {};
  // One run that hung must not flatten the others.
  const tallest = Math.min(Math.max(...runs.map(({ seconds }) => seconds)), 3 * medianSeconds || Infinity) || 1;
  return (
    <>
      <div className="history-bars" role="group" aria-label={`Last ${count(runs.length, "run")}: ${passed} passed, ${failed} failed`}>
        {/* Thirty tab stops in each row would make the list unusable by keyboard. */}
        {runs.map((run) => (
          <Link key={run.id} href={paths.run(run.id)} aria-label={describe(run)} title={describe(run)} tabIndex={-1}>
            <span className={`tone-${toneOf(run.state)}`} style={{ height: `${Math.min(100, (100 * run.seconds) / tallest)}%` }} />
          </Link>
        ))}
      </div>
      <span className="history-figure numeric" title="The median duration">
        {medianSeconds > 0 ? duration(medianSeconds) : "–"} <small>usually</small>
      </span>
      <span className="history-figure numeric" title={`${passed} passed, ${failed} failed`}>
        {passRate({ passed, failed })} <small>passed</small>
      </span>
    </>
  );
}
