import { type Timestamp, timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { useEffect } from "react";
import { Link } from "wouter";
import { RunService } from "@proto/api_pb";
import type { PreparationPart, Step } from "@proto/types_pb";
import { StatusIcon } from "@/components/Status";
import { Elapsed } from "@/components/Time";
import { bytes, duration, words } from "@/lib/format";
import { useNow } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isFailed, isFinished, toneOf } from "@/lib/states";
import { PathSummary, Segments } from "./CriticalPath";
import { isNotable, partCost, partName } from "./preparation";
import type { RunTabProps } from "./tab";
import { stepInterval, stepName } from "./useRun";
import { VirtualList } from "./VirtualList";

/** Returns a step's row, followed by those of its latest preparation. */
function rowsOf(step: Step): { id: string; step: Step; part?: PreparationPart }[] {
  const parts = step.attempts.at(-1)?.preparation.filter(isNotable) ?? [];
  return [{ id: step.id, step }, ...parts.map((part, index) => ({ id: `${step.id} ${index}`, step, part }))];
}

const failedFirst = (a: Step, b: Step) => Number(isFailed(b.state)) - Number(isFailed(a.state));

export function TimelineTab({ run }: RunTabProps) {
  const finished = isFinished(run.state);
  const { data, refetch } = useQuery(
    RunService.method.getRun,
    { run: run.id, criticalPath: true },
    { refetchInterval: ({ state }) => (finished && state.data?.run?.finishedAt ? false : 2000) },
  );
  useEffect(() => void refetch({ cancelRefetch: false }), [refetch, finished, run.round]);
  const path = data?.run?.criticalPath;
  const onPath = (step: string) => path?.segments.filter((segment) => segment.step === step) ?? [];
  const clock = useNow(finished ? 0 : 500);
  // The path ends at the server's time.
  const now = path && run.createdAt ? timestampMs(run.createdAt) + 1000 * path.totalSeconds : clock;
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
  const partRow = (part: PreparationPart) => (
    <div className="timeline-row timeline-part" title={`${partName(part)}: ${partCost(part)}`}>
      <span>
        <small className="truncate">{partName(part)}</small>
        {part.downloadedBytes > 0 && <small>{bytes(part.downloadedBytes)}</small>}
      </span>
      <span className="timeline-track">
        {bar("timeline-wait", partName(part), part.startedAt, timestampFromMs(Math.round(ms(part.startedAt) + 1000 * part.seconds)))}
      </span>
      <small>{duration(part.seconds)}</small>
    </div>
  );
  return (
    <div className="timeline">
      {path && <PathSummary path={path} />}
      <div className="timeline-row timeline-axis">
        <span />
        <div>
          {[0, 1, 2, 3, 4].map((quarter) => (
            <small key={quarter} style={{ left: `${quarter * 25}%` }}>
              {quarter === 0 ? "0" : duration((length * quarter) / 4000)}
            </small>
          ))}
        </div>
      </div>
      {path && (
        <div className="timeline-row timeline-total">
          <strong>Run</strong>
          <span className="timeline-track">
            <Segments segments={path.segments} total={length / 1000} />
          </span>
          <small>{duration(path.totalSeconds)}</small>
        </div>
      )}
      <VirtualList items={run.steps.toSorted(failedFirst).flatMap(rowsOf)} rowHeight={34}>
        {({ step, part }) =>
          part ? (
            partRow(part)
          ) : (
            <Link className="timeline-row" href={paths.step(run.id, step.id)}>
              <span className="inline">
                <StatusIcon state={step.state} />
                <span className="step-name">{stepName(step)}</span>
              </span>
              <span className="timeline-track">
                <Segments segments={onPath(step.id)} total={length / 1000} />
                {step.attempts
                  .filter(({ number }) => !onPath(step.id).some(({ attempt }) => attempt === number))
                  .map(({ id, number, state, queuedAt, startedAt, finishedAt }) => (
                    <span key={id} className={path && "off-path"}>
                      {bar("timeline-wait", `Attempt ${number} waited`, queuedAt, startedAt ?? finishedAt)}
                      {startedAt &&
                        bar(
                          `timeline-work tone-${toneOf(state)}`,
                          `Attempt ${number}, ${words(state).toLowerCase()}`,
                          startedAt,
                          finishedAt,
                        )}
                    </span>
                  ))}
              </span>
              <small>
                <Elapsed of={stepInterval(step)} />
              </small>
            </Link>
          )
        }
      </VirtualList>
    </div>
  );
}
