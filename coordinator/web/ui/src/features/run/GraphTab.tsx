import { useVirtualizer } from "@tanstack/react-virtual";
import { useRef, useState } from "react";
import { Link } from "wouter";
import { StatusIcon } from "@/components/Status";
import { Elapsed } from "@/components/Time";
import { count, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { isActive, isFailed, toneOf } from "@/lib/states";
import { edge, gap, node, pitch } from "./geometry";
import { layOut, place, type Place } from "./graph";
import type { RunTabProps } from "./tab";
import { stepInterval, stepName } from "./useRun";

/** A taller column shows its failed and running steps first, and counts the rest. */
const maxRows = 24;

export function GraphTab({ run }: RunTabProps) {
  const { steps } = run;
  // Dependencies never change, so only new steps need a new layout.
  const [graph, setGraph] = useState(() => layOut(steps));
  if (graph.parents.length !== steps.length) setGraph(layOut(steps));
  const [focused, setFocused] = useState<number>();
  const scroller = useRef<HTMLDivElement>(null);
  const visible = useVirtualizer({
    horizontal: true,
    count: graph.columns.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => pitch.x,
    overscan: 8,
  }).getVirtualItems();

  const urgency = (i: number) => {
    const state = steps[i]?.state ?? "";
    return isFailed(state) ? 0 : isActive(state) ? 1 : 2;
  };
  const columns = graph.columns.map((column) =>
    column.length >= maxRows ? column.toSorted((a, b) => urgency(a) - urgency(b)).slice(0, maxRows - 1) : column,
  );
  const places = place(columns, graph.parents, maxRows - 1);
  const taken = new Set(Array.from(places.values(), ({ column, row }) => `${column} ${row}`));
  const shown = visible.flatMap(({ index }) => columns[index] ?? []);
  const size = {
    width: columns.length * pitch.x - gap.x,
    height: (Math.max(...Array.from(places.values(), ({ row }) => row)) + 2) * pitch.y,
  };
  const position = ({ column, row }: Place) => ({ ...node, left: column * pitch.x, top: row * pitch.y });

  return (
    <div ref={scroller} className="run-scroll graph">
      <div style={size}>
        <svg {...size} aria-hidden="true">
          {shown.flatMap((i) =>
            (graph.parents[i] ?? []).map((parent) => {
              const [from, to] = [places.get(parent), places.get(i)];
              return (
                from &&
                to && (
                  <path
                    key={`${parent}-${i}`}
                    d={edge(from, to, taken)}
                    className={focused === i || focused === parent ? "focused" : undefined}
                  />
                )
              );
            }),
          )}
        </svg>
        {shown.map((i) => {
          const [step, cell] = [steps[i], places.get(i)];
          return (
            step &&
            cell && (
              <Link
                key={step.id}
                href={paths.step(run.id, step.id)}
                className={`graph-node tone-${toneOf(step.state)}`}
                style={position(cell)}
                title={step.waitReason?.message ?? stepName(step)}
                onMouseEnter={() => setFocused(i)}
                onMouseLeave={() => setFocused(undefined)}
                onFocus={() => setFocused(i)}
              >
                <StatusIcon state={step.state} size={18} />
                <strong className="truncate">{stepName(step)}</strong>
                <small className="truncate">
                  {words(step.state)}
                  {step.startedAt && (
                    <>
                      {" "}
                      · <Elapsed of={stepInterval(step)} />
                    </>
                  )}
                </small>
              </Link>
            )
          );
        })}
        {visible.map(({ index: column }) => {
          const rest = (graph.columns[column]?.length ?? 0) - (columns[column]?.length ?? 0);
          return (
            rest > 0 && (
              <Link key={column} href={paths.run(run.id)} className="graph-rest" style={position({ column, row: maxRows - 1 })}>
                {count(rest, "more step")}
              </Link>
            )
          );
        })}
      </div>
    </div>
  );
}
