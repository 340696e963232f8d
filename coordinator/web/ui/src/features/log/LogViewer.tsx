import { useQuery } from "@connectrpc/connect-query";
import { ArrowDownToLine, ArrowUpToLine, Clock, Download, Maximize2, Minimize2, ScrollText, WrapText } from "lucide-react";
import { useCallback, useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";
import type { LogExcerpt } from "@proto/types_pb";
import { LogService } from "@proto/views_pb";
import { report } from "@/api/action";
import { errorText, isTransient, logClient } from "@/api/client";
import { Button } from "@/components/Button";
import { Empty, Failure, Loading } from "@/components/States";
import { count } from "@/lib/format";
import { useNarrow, usePreference, useShortcut } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { Excerpt } from "./Excerpt";
import { LogRow } from "./LogRow";
import { type Found, SearchBox } from "./SearchBox";
import { type LogRef, LogSource } from "./source";
import { useFolds } from "./useFolds";
import { Viewport, type ViewportHandle } from "./Viewport";
import "./log.css";

interface Props {
  /** The viewer reads it once; give the viewer a key that changes with it. */
  log: LogRef;
  /** The length of the log, if it is finished and complete. */
  lines: number | undefined;
  failed: boolean;
}

/** An excerpt has up to 30 lines, so it would repeat most of a log of this length. The log marks the error itself. */
const shortLog = 60;
/** A phone shows about this many lines of a log without scrolling. */
const linesOnPhone = 3;

/** Returns what to show above a log: nothing for a short one, except the error's line if a phone would hide it. */
function quote(excerpt: LogExcerpt, total: number, narrow: boolean): LogExcerpt | undefined {
  if (total > shortLog) return excerpt;
  if (!narrow || excerpt.line <= linesOnPhone) return undefined;
  return { ...excerpt, lines: excerpt.lines.filter(({ line }) => line === excerpt.line) };
}

type Range = [first: number, last: number];

/** Reads #L10 or #L10-L20. */
function linkedRange(): Range | undefined {
  const [, first, last = first] = /^#L([1-9]\d{0,11})(?:-L([1-9]\d{0,11}))?$/.exec(location.hash) ?? [];
  return first ? [Number(first) - 1, Number(last) - 1] : undefined;
}

export function LogViewer({ log, lines, failed }: Props) {
  const [source] = useState(() => new LogSource(log, lines));
  useEffect(() => source.start(), [source]);
  const { total, ended, error } = useSyncExternalStore(source.subscribe, source.snapshot);
  const viewport = useRef<ViewportHandle>(null);
  const [timestamps, toggleTimestamps] = usePreference("timestamps", false);
  const [wrap, toggleWrap] = usePreference("wrap", true);
  useShortcut("t", toggleTimestamps);
  useShortcut("w", toggleWrap);
  const [expanded, setExpanded] = useState(false);
  useShortcut("e", () => setExpanded(!expanded));
  useShortcut(expanded ? "Escape" : undefined, () => setExpanded(false));

  const [selected, setSelected] = useState(linkedRange);
  const [found, setFound] = useState<Found>({ line: undefined, highlight: "" });
  const diagnose = failed && ended && !!total;
  const diagnosis = useQuery(
    LogService.method.searchLog,
    { ...source.ref, excerpt: true },
    { enabled: diagnose, staleTime: Infinity, retry: false },
  );
  const excerpt = diagnose ? diagnosis.data?.excerpt : undefined;
  const cause = excerpt?.line ? excerpt.line - 1 : undefined;
  const narrow = useNarrow();
  const quoted = useMemo(() => excerpt && quote(excerpt, total ?? 0, narrow), [excerpt, total, narrow]);
  const searching = diagnose && diagnosis.isPending;
  const important = [...(selected ?? []), ...(cause === undefined ? [] : [cause])];
  const { folds, reveal, toggle } = useFolds(source, searching ? undefined : important);
  useEffect(() => {
    if (cause !== undefined) viewport.current?.suggest(cause);
  }, [cause]);

  const href = paths.step(log.run, log.step, { attempt: log.attempt });
  const show = useCallback(
    (line: number) => {
      reveal(line);
      viewport.current?.goTo(line);
    },
    [reveal],
  );
  const select = useCallback(
    (line: number, extend: boolean) => {
      const from = extend ? (linkedRange()?.[0] ?? line) : line;
      const range: Range = [Math.min(from, line), Math.max(from, line)];
      history.replaceState(null, "", `${href}#L${range[0] + 1}${from === line ? "" : `-L${range[1] + 1}`}`);
      setSelected(range);
    },
    [href],
  );
  const goTo = (line: number) => {
    select(line, false);
    show(line);
  };
  const toggleGroup = useCallback(
    (header: number) => {
      viewport.current?.hold();
      toggle(header);
    },
    [toggle],
  );

  useEffect(() => {
    const followLink = () => {
      const range = linkedRange();
      setSelected(range);
      if (range) show(range[0]);
    };
    addEventListener("hashchange", followLink);
    return () => removeEventListener("hashchange", followLink);
  }, [show]);

  const download = async () => {
    const link = document.createElement("a");
    link.href = (await logClient.getLogDownload({ ...log, timestamps })).path;
    link.download = "";
    link.click();
  };

  const foldAt = new Map(folds.map((fold) => [fold.header, fold]));
  const markOf = (line: number) => {
    if (line === found.line) return "match";
    if (selected && line >= selected[0] && line <= selected[1]) return "selected";
    return excerpt?.matched && line === cause ? "failure" : "";
  };

  let body;
  if (error && !isTransient(error)) body = <Failure error={error} retry={() => source.retry()} />;
  else if (total === undefined) body = <Loading />;
  else if (total === 0) body = <Empty icon={ScrollText} title={ended ? "The step wrote no output" : "Waiting for output…"} />;
  else {
    body = (
      <Viewport
        ref={viewport}
        source={source}
        total={total}
        live={!ended}
        folds={folds}
        wrap={wrap}
        initial={selected?.[0] ?? (failed || lines === undefined ? "end" : 0)}
        renderRow={(index) => (
          <LogRow
            key={index}
            index={index}
            line={source.line(index)}
            mark={markOf(index)}
            highlight={found.highlight}
            timestamps={timestamps}
            fold={foldAt.get(index)}
            href={href}
            onToggle={toggleGroup}
            onSelect={select}
          />
        )}
      />
    );
  }

  return (
    <>
      {quoted?.matched && <Excerpt excerpt={quoted} onGoTo={goTo} />}
      <div className={expanded ? "log expanded" : "log"}>
        <div className="log-toolbar">
          <SearchBox
            log={source.ref}
            total={total ?? 0}
            onGoTo={goTo}
            onFound={(next) => {
              setFound(next);
              if (next.line !== undefined) show(next.line);
            }}
          />
          <span className="log-length muted numeric">
            {!ended && <span className="log-live">Live</span>}
            {total !== undefined && count(total, "line")}
          </span>
          <div className="log-buttons">
            <Button variant="quiet" icon={ArrowUpToLine} label="Go to the start" onClick={() => viewport.current?.goTo(0)} />
            <Button variant="quiet" icon={ArrowDownToLine} label="Go to the end" onClick={() => viewport.current?.goTo("end")} />
            <Button variant="quiet" icon={Clock} label="Timestamps" aria-pressed={timestamps} onClick={toggleTimestamps} />
            <Button variant="quiet" icon={WrapText} label="Wrap lines" aria-pressed={wrap} onClick={toggleWrap} />
            <Button variant="quiet" icon={Download} label="Download the log" onClick={() => report(download())} />
            <Button
              variant="quiet"
              icon={expanded ? Minimize2 : Maximize2}
              label="Fill the window"
              aria-pressed={expanded}
              onClick={() => setExpanded(!expanded)}
            />
          </div>
        </div>
        {error !== undefined && isTransient(error) && (
          <div className="log-notice" role="status" title={errorText(error)}>
            The log is unavailable. Reconnecting; no lines will be lost.
          </div>
        )}
        {body}
      </div>
    </>
  );
}
