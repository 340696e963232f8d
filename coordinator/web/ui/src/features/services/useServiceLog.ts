import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { useEffect, useState } from "react";
import { ConsoleService, type ServiceLogLine } from "@proto/console_pb";
import { isTransient, transport } from "@/api/client";
import { backoff, pause } from "@/api/poll";
import type { Query } from "@/components/States";
import { parseAnsi, type Span } from "@/features/log/ansi";
import type { ServiceKey } from "@/lib/paths";

const client = createClient(ConsoleService, transport);

/** The number of lines that the page keeps. */
export const maxLines = 2000;
/** The server sends a response at least every 15 seconds. */
const silenceMs = 40_000;

export interface Line extends Pick<ServiceLogLine, "instance" | "release" | "task" | "process"> {
  id: number;
  time: number;
  spans: Span[];
  /** Lowercase and without escape sequences, for the filter. */
  text: string;
}

interface Log {
  lines: Line[];
  warnings: string[];
}

function later(a: Timestamp | undefined, b: Timestamp | undefined): Timestamp | undefined {
  if (!a || !b) return a ?? b;
  return a.seconds > b.seconds || (a.seconds === b.seconds && a.nanos > b.nanos) ? a : b;
}

/** Follows the output of a service's instances. A hidden tab releases its connection and catches up later. */
export function useServiceLog(
  { service, environment, sandbox }: ServiceKey,
  instance: string,
  search: string,
  access: boolean,
): Query<Log> {
  const [state, setState] = useState<{ data?: Log; error?: unknown }>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const stopped = () => signal.aborted;
    let log: Log = { lines: [], warnings: [] };
    let since: Timestamp | undefined;
    let serial = 0;
    let failures = 0;
    const convert = ({ at, text, instance, release, task, process }: ServiceLogLine): Line => {
      const { spans } = parseAnsi(text);
      const plain = spans.map((span) => span.text).join("");
      return { id: serial++, time: at ? timestampMs(at) : 0, spans, text: plain.toLowerCase(), instance, release, task, process };
    };
    const stream = async (interrupt: AbortController) => {
      const request = { service, environment, sandbox, instance, search, since, tail: since ? maxLines : 500, access, follow: true };
      let timer = setTimeout(() => interrupt.abort(), silenceMs);
      let warnings: string[] = [];
      try {
        for await (const response of client.streamServiceLogs(request, { signal: AbortSignal.any([signal, interrupt.signal]) })) {
          clearTimeout(timer);
          timer = setTimeout(() => interrupt.abort(), silenceMs);
          failures = 0;
          for (const { at } of response.lines) since = later(since, at);
          warnings = [...new Set([...warnings, ...response.warnings])].slice(-5);
          log = { lines: [...log.lines, ...response.lines.slice(-maxLines).map(convert)].slice(-maxLines), warnings };
          if (!stopped()) setState({ data: log });
        }
      } finally {
        clearTimeout(timer);
      }
    };
    const follow = async () => {
      while (!stopped()) {
        if (document.hidden) {
          await pause(60_000, signal);
          continue;
        }
        const interrupt = new AbortController();
        const onHidden = () => interrupt.abort();
        document.addEventListener("visibilitychange", onHidden);
        try {
          await stream(interrupt);
        } catch (error) {
          if (stopped()) return;
          if (interrupt.signal.aborted) continue;
          setState((before) => ({ ...before, error }));
          if (!isTransient(error)) return;
        } finally {
          document.removeEventListener("visibilitychange", onHidden);
        }
        await pause(backoff(failures++), signal);
      }
    };
    void follow();
    return () => controller.abort();
  }, [service, environment, sandbox, instance, search, access, round]);
  return { data: state.data, error: state.error, refetch: () => setRound((n) => n + 1) };
}
