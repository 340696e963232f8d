import { useQuery } from "@connectrpc/connect-query";
import { useLayoutEffect, useRef } from "react";
import { StepLogService } from "@proto/steplogs_pb";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { parseAnsi } from "@/features/log/ansi";

const shownLines = 200;

function plain(line: string): string {
  return parseAnsi(line)
    .spans.map(({ text }) => text)
    .join("");
}

/** The latest output of one service container of a running attempt. */
export function LiveServiceLog(source: { run: string; step: string; attempt: number; service: string }) {
  const query = useQuery(StepLogService.method.readStepServiceLog, source, { refetchInterval: 2000 });
  const scroller = useRef<HTMLPreElement>(null);
  const following = useRef(true);
  useLayoutEffect(() => {
    if (following.current) scroller.current?.scrollTo({ top: scroller.current.scrollHeight });
  });
  const onScroll = ({ currentTarget: { scrollTop, scrollHeight, clientHeight } }: React.UIEvent<HTMLElement>) => {
    following.current = scrollHeight - scrollTop - clientHeight < 24;
  };
  const title = `Output of ${source.service}`;
  return (
    <Card title={title} lead={`The last ${shownLines} lines, updated while the step runs.`} padded>
      <Loaded query={query}>
        {({ lines }) => (
          <pre ref={scroller} className="live-service-log" role="log" aria-label={title} tabIndex={0} onScroll={onScroll}>
            {lines.slice(-shownLines).map(plain).join("\n") || "No output yet"}
          </pre>
        )}
      </Loaded>
    </Card>
  );
}
