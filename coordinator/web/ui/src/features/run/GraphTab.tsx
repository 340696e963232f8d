import { useVirtualizer } from "@tanstack/react-virtual";
import { useEffect, useMemo, useRef, useState } from "react";
import { Link } from "wouter";
import { StatusIcon } from "@/components/Status";
import { Elapsed } from "@/components/Time";
import { count, words } from "@/lib/format";
import { useNarrow } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isActive, isFailed, toneOf } from "@/lib/states";
import { edge, gap, nodeSize, pitchOf } from "./geometry";
import { layOut, place, type Place } from "./graph";
import { graphNodes } from "./graphNodes";
import type { RunTabProps } from "./tab";
import { stepInterval } from "./useRun";

/** A taller column shows its failed and running steps first, and counts the rest. */
const maxRows = 24;

/** Returns the width of the longest name in the font of a node. */
function widest(names: string[]): number {
  const canvas = document.createElement("canvas").getContext("2d");
  if (!canvas) return 0;
  canvas.font = `600 13.5px ${getComputedStyle(document.body).fontFamily}`;
  return Math.max(0, ...names.map((name) => canvas.measureText(name).width));
}

export function GraphTab({ run }: RunTabProps) {
  const nodes = useMemo(() => graphNodes(run.steps), [run.steps]);
  // Dependencies never change, so only other nodes need a new layout.
  const key = nodes.map(({ id, size }) => `${id} ${size}`).join();
  const arrange = () => ({ key, graph: layOut(nodes), nameWidth: widest(nodes.map(({ name }) => name)) });
  const [layout, setLayout] = useState(arrange);
  if (layout.key !== key) setLayout(arrange());
  const { graph } = layout;
  const node = nodeSize(layout.nameWidth, useNarrow() ? 300 : 340);
  const pitch = pitchOf(node);
  const [focused, setFocused] = useState<number>();
  const scroller = useRef<HTMLDivElement>(null);
  const virtualizer = useVirtualizer({
    horizontal: true,
    count: graph.columns.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => pitch.x,
    overscan: 8,
  });
  useEffect(() => virtualizer.measure(), [virtualizer, pitch.x]);
  const visible = virtualizer.getVirtualItems();

  const urgency = (i: number) => {
    const state = nodes[i]?.first.state ?? "";
    return isFailed(state) ? 0 : isActive(state) ? 1 : 2;
  };
  const columns = graph.columns.map((column) =>
    column.length >= maxRows
      ? column.toSorted((a, b) => urgency(a) - urgency(b)).slice(0, maxRows - 1)
      : column.toSorted((a, b) => Number(urgency(a) > 0) - Number(urgency(b) > 0)),
  );
  const failedColumn = columns.findIndex((column) => column.some((i) => urgency(i) === 0));
  useEffect(() => {
    const box = scroller.current;
    if (box && failedColumn >= 0) box.scrollLeft = (failedColumn + 1) * pitch.x - box.clientWidth;
  }, [failedColumn, pitch.x]);
  const places = place(columns, graph.parents, maxRows - 1);
  const taken = new Set(Array.from(places.values(), ({ column, row }) => `${column} ${row}`));
  const shown = visible.flatMap(({ index }) => columns[index] ?? []);
  const size = {
    width: columns.length * pitch.x - gap.x,
    height: (Math.max(...Array.from(places.values(), ({ row }) => row)) + 2) * pitch.y,
  };
  const stepsIn = (column: number[] = []) => column.reduce((sum, i) => sum + (nodes[i]?.size ?? 0), 0);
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
                    d={edge(from, to, taken, node)}
                    className={focused === i || focused === parent ? "focused" : undefined}
                  />
                )
              );
            }),
          )}
        </svg>
        {shown.map((i) => {
          const cell = places.get(i);
          const { first: step, name, size: members = 1 } = nodes[i] ?? {};
          return (
            step &&
            cell && (
              <Link
                key={step.id}
                href={paths.step(run.id, step.id)}
                className={`graph-node tone-${toneOf(step.state)} ${members > 1 ? "folded" : ""}`}
                style={position(cell)}
                title={step.waitReason?.message}
                onMouseEnter={() => setFocused(i)}
                onMouseLeave={() => setFocused(undefined)}
                onFocus={() => setFocused(i)}
              >
                <StatusIcon state={step.state} size={18} />
                <strong>{name}</strong>
                <small className="truncate">
                  {members > 1 ? `${members.toLocaleString("en")} ${words(step.state).toLowerCase()}` : words(step.state)}
                  {members === 1 && step.startedAt && (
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
          const rest = stepsIn(graph.columns[column]) - stepsIn(columns[column]);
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
