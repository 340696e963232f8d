import { ArrowDownToLine, Clock, ScrollText, Search, WrapText } from "lucide-react";
import { memo, useLayoutEffect, useRef, useState } from "react";
import { errorText, isTransient } from "@/api/client";
import { Button, Snippet } from "@/components/Button";
import { type Option, Options } from "@/components/Form";
import { Empty, Failure, Loading } from "@/components/States";
import { clock, LogText } from "@/features/log/LogRow";
import { count, sentence, shortId } from "@/lib/format";
import { useFilters, usePreference } from "@/lib/hooks";
import type { ServiceKey } from "@/lib/paths";
import { serviceArgs } from "./dialogs";
import type { SectionProps } from "./section";
import { type Line, maxLines, useServiceLog } from "./useServiceLog";

export function Logs({ target, service }: SectionProps) {
  const [filter, setFilters] = useFilters();
  const instance = filter("instance");
  const search = filter("search");
  const access = filter("log") === "access";
  const searchLabel = access ? "Search the requests" : "Search the last 7 days";
  const logsRequests = service.current?.config.some(({ key }) => key === "access_log") ?? false;
  const known = service.instances.map(({ id, release }): Option => [id, `${shortId(id)} (${release})`]);
  const gone: Option[] = instance && !service.instances.some(({ id }) => id === instance) ? [[instance, shortId(instance)]] : [];
  return (
    <>
      <div className="actions">
        {(logsRequests || access) && (
          <select aria-label="Log" value={access ? "access" : ""} onChange={(event) => setFilters({ log: event.target.value })}>
            <Options
              options={[
                ["", "Output"],
                ["access", "Requests"],
              ]}
            />
          </select>
        )}
        <select aria-label="Instance" value={instance} onChange={(event) => setFilters({ instance: event.target.value })}>
          <Options options={[["", "All instances"], ...known, ...gone]} />
        </select>
        <form
          role="search"
          onSubmit={(event) => {
            event.preventDefault();
            const text = new FormData(event.currentTarget).get("search");
            setFilters({ search: typeof text === "string" ? text : "" });
          }}
        >
          <input key={search} type="search" name="search" aria-label={searchLabel} placeholder={searchLabel} defaultValue={search} />
        </form>
      </div>
      <Viewer key={`${instance} ${search} ${access}`} target={target} instance={instance} query={search} access={access} />
      <Snippet text={`slipway service logs ${serviceArgs(target)} --follow${access ? " --access" : ""}`} />
    </>
  );
}

function Viewer({ target, instance, query, access }: { target: ServiceKey; instance: string; query: string; access: boolean }) {
  const { data, error, refetch } = useServiceLog(target, instance, query, access);
  const [search, setSearch] = useState("");
  const [timestamps, toggleTimestamps] = usePreference("service-timestamps", true);
  const [wrap, toggleWrap] = usePreference("wrap", true);
  // While the user reads earlier lines, the view keeps them, so that new ones cannot push them out.
  const [frozen, setFrozen] = useState<Line[]>();
  const scroller = useRef<HTMLDivElement>(null);
  const wanted = search.toLowerCase();
  const all = frozen ?? data?.lines ?? [];
  const lines = wanted ? all.filter(({ text }) => text.includes(wanted)) : all;
  useLayoutEffect(() => {
    if (!frozen) scroller.current?.scrollTo({ top: scroller.current.scrollHeight });
  });
  const onScroll = ({ currentTarget: { scrollTop, scrollHeight, clientHeight } }: React.UIEvent<HTMLElement>) =>
    setFrozen(scrollHeight - scrollTop - clientHeight < 24 ? undefined : all);

  let body;
  if (error && !isTransient(error)) body = <Failure error={error} retry={refetch} />;
  else if (!data) body = <Loading />;
  else if (lines.length === 0) body = <Empty icon={ScrollText} title={wanted || query ? "No line matches" : "Waiting for output…"} />;
  else {
    body = (
      <div className="log-viewport">
        <div
          ref={scroller}
          className={`log-scroller ${wrap ? "wrap" : ""}`}
          role="region"
          aria-label="Log lines"
          tabIndex={0}
          onScroll={onScroll}
        >
          <div className="log-rows">
            {lines.map((line) => (
              <Row key={line.id} line={line} timestamps={timestamps} source={!instance} highlight={wanted || query.toLowerCase()} />
            ))}
          </div>
        </div>
        {frozen && (
          <div className="log-follow">
            <Button variant="primary" icon={ArrowDownToLine} onClick={() => setFrozen(undefined)}>
              Follow
            </Button>
          </div>
        )}
      </div>
    );
  }
  return (
    <div className="card log service-log">
      <div className="log-toolbar">
        <div className="log-search">
          <Search size={15} />
          <input
            type="search"
            aria-label="Filter lines"
            placeholder="Filter lines"
            value={search}
            onChange={(event) => setSearch(event.target.value)}
          />
        </div>
        <span className="log-length muted numeric">
          {data && !error && (frozen ? <span>Paused</span> : <span className="log-live">Live</span>)}
          {data && `${wanted ? `${lines.length} of ` : ""}${all.length === maxLines ? "the last " : ""}${count(all.length, "line")}`}
        </span>
        <div className="log-buttons">
          <Button variant="quiet" icon={Clock} label="Timestamps" aria-pressed={timestamps} onClick={toggleTimestamps} />
          <Button variant="quiet" icon={WrapText} label="Wrap lines" aria-pressed={wrap} onClick={toggleWrap} />
        </div>
      </div>
      {error !== undefined && isTransient(error) && (
        <div className="log-notice" role="status" title={errorText(error)}>
          The log is unavailable. Reconnecting…
        </div>
      )}
      {data?.warnings.map((warning) => (
        <div key={warning} className="log-notice" role="status">
          {sentence(warning)}
        </div>
      ))}
      {body}
    </div>
  );
}

const Row = memo(function Row({
  line,
  timestamps,
  source,
  highlight,
}: {
  line: Line;
  timestamps: boolean;
  source: boolean;
  highlight: string;
}) {
  return (
    <div className="log-row">
      {timestamps && <span className="log-time">{clock.format(line.time)}</span>}
      {source && (
        <span className="log-source" title={line.instance}>
          {line.release} {line.process || (line.task ? "before" : shortId(line.instance))}
        </span>
      )}
      <LogText spans={line.spans} length={line.text.length} highlight={highlight} />
    </div>
  );
});
