import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";
import { Link } from "wouter";
import { StatusIcon } from "@/components/Status";
import { Elapsed } from "@/components/Time";
import { duration, words } from "@/lib/format";
import { useNow } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isFinished, toneOf } from "@/lib/states";
import type { RunTabProps } from "./RunPage";
import { stepInterval, stepName } from "./useRun";
import { VirtualList } from "./VirtualList";

export function TimelineTab({ run }: RunTabProps) {
  const now = useNow(isFinished(run.state) ? 0 : 500);
  const ms = (at: Timestamp | undefined) => (at ? timestampMs(at) : run.finishedAt ? timestampMs(run.finishedAt) : now);
  const start = ms(run.createdAt);
  const length = Math.max(ms(run.finishedAt) - start, 1);
  // Agents' clocks differ from the leader's, so a bar may reach outside the run.
  const percent = (at: Timestamp | undefined) => Math.min(Math.max((100 * (ms(at) - start)) / length, 0), 100);
  const bar = (kind: string, label: string, from: Timestamp | undefined, to: Timestamp | undefined) => (
    <span
      className={kind}
      style={{ left: `${percent(from)}%`, right: `${100 - percent(to)}%` }}
      title={`${label}: ${duration((ms(to) - ms(from)) / 1000)}`}
    />
  );
  return (
    <div className="timeline">
      <div className="timeline-row timeline-axis">
        <small className="inline">
          <span className="timeline-wait" /> Waiting
        </small>
        <div>
          {[0, 1, 2, 3, 4].map((quarter) => (
            <small key={quarter} style={{ left: `${quarter * 25}%` }}>
              {quarter === 0 ? "0" : duration((length * quarter) / 4000)}
            </small>
          ))}
        </div>
      </div>
      <VirtualList items={run.steps} rowHeight={34}>
        {(step) => (
          <Link className="timeline-row" href={paths.step(run.id, step.id)}>
            <span className="inline">
              <StatusIcon state={step.state} />
              <span className="truncate">{stepName(step)}</span>
            </span>
            <span className="timeline-track">
              {step.attempts.map(({ id, number, state, queuedAt, startedAt, finishedAt }) => (
                <span key={id}>
                  {bar("timeline-wait", `Attempt ${number} waited`, queuedAt, startedAt ?? finishedAt)}
                  {startedAt &&
                    bar(`timeline-work tone-${toneOf(state)}`, `Attempt ${number}, ${words(state).toLowerCase()}`, startedAt, finishedAt)}
                </span>
              ))}
            </span>
            <small>
              <Elapsed of={stepInterval(step)} />
            </small>
          </Link>
        )}
      </VirtualList>
    </div>
  );
}
