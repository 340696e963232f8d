import type { CriticalPath, PathSegment } from "@proto/types_pb";
import { duration, words } from "@/lib/format";

const causes: Record<string, string> = {
  agent: "for an agent",
  backoff: "before an automatic retry",
  approval: "for an approval",
  concurrency_group: "for the concurrency group",
  manual_retry: "for a manual retry",
  scheduling: "to be scheduled",
  child_run: "in a child run",
  deployment: "for a deployment",
};

const howLong = ({ seconds, cause }: PathSegment) => `${duration(seconds)} ${causes[cause] ?? ""}`.trim();

/** Draws segments on a track that spans `total` seconds. */
export function Segments({ segments, total }: { segments: PathSegment[]; total: number }) {
  return segments.map((segment) => (
    <span
      key={segment.offsetSeconds}
      className={`path-segment phase-${segment.phase}`}
      style={{ left: `${(100 * segment.offsetSeconds) / total}%`, width: `${(100 * segment.seconds) / total}%` }}
      title={`${segment.step || "The run"}: ${segment.phase} ${howLong(segment)}`}
    />
  ));
}

/** Sums up a critical path. It is also the legend of the timeline. */
export function PathSummary({ path }: { path: CriticalPath }) {
  const phases = { waiting: path.waitingSeconds, preparing: path.preparingSeconds, running: path.runningSeconds };
  const [longest] = path.segments.filter(({ phase, seconds }) => phase === "waiting" && seconds >= 1).sort((a, b) => b.seconds - a.seconds);
  const waitedForAgent = path.segments.some(({ cause, seconds }) => cause === "agent" && seconds >= 1);
  return (
    <section className="path-summary" aria-label="Critical path">
      <strong>Critical path: {duration(path.totalSeconds)}</strong>
      {Object.entries(phases).map(([phase, seconds]) => (
        <span key={phase} className="inline">
          <i className={`phase-${phase}`} /> {words(phase)} {duration(seconds)}
        </span>
      ))}
      <small>
        {longest && `Longest wait: ${howLong(longest)}${longest.step && `, in ${longest.step}`}. `}
        Faint steps are not on this path{waitedForAgent && ", but may have held the slots that it waited for"}.
      </small>
    </section>
  );
}
