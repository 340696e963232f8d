import { ArrowDownToLine } from "lucide-react";
import { type ReactNode, type Ref, useEffect, useImperativeHandle, useLayoutEffect, useRef, useState } from "react";
import { Button } from "@/components/Button";
import { type Fold, lineAt, rowOf } from "./folds";
import type { LogSource } from "./source";

/** A line, or the end of the log, which the viewport then follows. */
export type Position = number | "end";

export interface ViewportHandle {
  goTo(position: Position): void;
  /** Moves to a line, unless the user or a link has left the end. */
  suggest(line: number): void;
  /** Stops following the end without moving. */
  hold(): void;
}

interface Props {
  ref: Ref<ViewportHandle>;
  source: LogSource;
  total: number;
  live: boolean;
  folds: Fold[];
  initial: Position;
  wrap: boolean;
  renderRow: (line: number) => ReactNode;
}

const windowRows = 240;
const rowHeight = 20;
/** Browsers cannot lay out elements of more than about 17 million pixels, and lose precision earlier. */
const maxHeight = 4_000_000;

/**
 * Scrolls through any number of lines of any height. It renders a window of rows between two
 * spacers. The spacers shrink for a long log, so the scroll bar always spans all of it. When
 * the window moves or its rows change height, the first visible row is kept in place.
 */
export function Viewport({ ref, source, total, live, folds, initial, wrap, renderRow }: Props) {
  const scroller = useRef<HTMLDivElement>(null);
  const rowsElement = useRef<HTMLDivElement>(null);
  // A new object for every move, so that moving to the same line renders too.
  const [{ centre }, setView] = useState({ centre: initial });
  const anchor = useRef<{ line: number; top: number }>(undefined);
  const jump = useRef(initial === "end" ? undefined : { line: initial, settle: true });

  const rows = total > 0 ? rowOf(folds, total - 1) + 1 : 0;
  const lastStart = Math.max(0, rows - windowRows);
  const start = centre === "end" ? lastStart : Math.min(Math.max(0, rowOf(folds, centre) - windowRows / 2), lastStart);
  const lines = Array.from({ length: Math.min(windowRows, rows) }, (_, i) => lineAt(folds, start + i));
  const pitch = Math.min(rowHeight, maxHeight / rows);

  const firstVisible = () => {
    const top = scroller.current?.scrollTop ?? 0;
    const children = Array.from(rowsElement.current?.children ?? []) as HTMLElement[];
    const row = children.find((child) => child.offsetTop + child.offsetHeight > top);
    return row && { line: Number(row.dataset.line), top: row.offsetTop };
  };

  useImperativeHandle(ref, () => ({
    goTo(position) {
      jump.current = position === "end" ? undefined : { line: position, settle: true };
      setView({ centre: position });
    },
    suggest(line) {
      if (centre !== "end" || initial !== "end") return;
      jump.current = { line, settle: true };
      setView({ centre: line });
    },
    hold: () => setView({ centre: firstVisible()?.line ?? 0 }),
  }));

  useEffect(() => source.want(lines));

  useLayoutEffect(() => {
    const element = scroller.current;
    if (!element) return;
    const topOf = (line: number) => rowsElement.current?.querySelector<HTMLElement>(`[data-line="${line}"]`)?.offsetTop;
    if (centre === "end") {
      element.scrollTop = element.scrollHeight;
    } else if (jump.current) {
      const { line, settle } = jump.current;
      element.scrollTop = (topOf(line) ?? element.scrollHeight) - (settle ? element.clientHeight / 3 : 0);
      // Rows that are still loading may wrap and push the target away.
      if (!settle || lines.every((index) => source.line(index))) jump.current = undefined;
    } else if (anchor.current) {
      const shift = (topOf(anchor.current.line) ?? anchor.current.top) - anchor.current.top;
      if (shift !== 0) element.scrollTop += shift;
    }
    anchor.current = firstVisible();
  });

  useEffect(() => {
    const element = scroller.current;
    if (!element || centre !== "end") return;
    const observer = new ResizeObserver(() => (element.scrollTop = element.scrollHeight));
    observer.observe(element);
    return () => observer.disconnect();
  }, [centre]);

  const onScroll = ({ currentTarget: element }: React.UIEvent<HTMLDivElement>) => {
    const { scrollTop, clientHeight, scrollHeight } = element;
    const top = rowsElement.current?.offsetTop ?? 0;
    const bottom = top + (rowsElement.current?.offsetHeight ?? 0);
    anchor.current = firstVisible();
    if (jump.current) return;
    if (scrollTop + clientHeight >= scrollHeight - 2) {
      if (centre !== "end") setView({ centre: "end" });
    } else if (scrollTop + clientHeight < top || scrollTop > bottom || !anchor.current) {
      // The user dragged the scroll bar into a spacer.
      const row = scrollTop < top ? scrollTop / pitch : start + lines.length + (scrollTop - bottom) / pitch;
      const line = lineAt(folds, Math.min(Math.floor(row), rows - 1));
      jump.current = { line, settle: false };
      setView({ centre: line });
    } else if (centre === "end" || Math.abs(rowOf(folds, anchor.current.line) - rowOf(folds, centre)) > windowRows / 8) {
      setView({ centre: anchor.current.line });
    }
  };

  const cancelJump = () => (jump.current = undefined);

  return (
    <div className="log-viewport">
      <div
        ref={scroller}
        className={`log-scroller ${wrap ? "wrap" : ""}`}
        style={{ "--digits": String(total).length } as React.CSSProperties}
        role="region"
        aria-label="Log lines"
        tabIndex={0}
        onScroll={onScroll}
        onWheel={cancelJump}
        onPointerDown={cancelJump}
        onKeyDown={cancelJump}
      >
        <div style={{ height: Math.round(start * pitch) }} />
        <div ref={rowsElement} className="log-rows">
          {lines.map(renderRow)}
        </div>
        <div style={{ height: Math.round((rows - start - lines.length) * pitch) }} />
      </div>
      {live && centre !== "end" && (
        <div className="log-follow">
          <Button
            variant="primary"
            icon={ArrowDownToLine}
            onClick={() => {
              cancelJump();
              setView({ centre: "end" });
            }}
          >
            Follow
          </Button>
        </div>
      )}
    </div>
  );
}
