import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { LogRecord } from "@proto/types_pb";
import { parseAnsi, plain, type Span, type Style } from "./ansi";

export interface Line {
  time: number;
  system: boolean;
  spans: Span[];
  /** The style in effect at the end. */
  style: Style;
  /** The start of a line that the next record may continue. */
  open?: { stream: string; data: Uint8Array; style: Style };
  /** Whether this line includes the text of the one before it. */
  continues: boolean;
  /** Whether the next line includes this one's text. */
  continued?: boolean;
}

const decoder = new TextDecoder();
const carriageReturn = 13;
/** The parts of a longer line stay separate rows. */
const maxOpenBytes = 4096;

/**
 * Parses a record. An agent sends a slow line, such as a progress bar, in parts. A part
 * that directly follows another of its stream is joined with it.
 */
export function parseRecord(record: LogRecord, before: Line | undefined, style: Style): Line {
  const { stream, at, partial } = record;
  const system = stream === "system";
  const start = before?.open?.stream === stream ? before.open : undefined;
  const data = start ? Uint8Array.from([...start.data, ...record.data]) : record.data;
  const initial = start?.style ?? (system ? plain : style);
  const line: Line = { time: at ? timestampMs(at) : 0, system, continues: !!start, ...parseAnsi(decoder.decode(data), initial) };
  if (partial) {
    // Of a long progress bar, only the last states can still be visible.
    const cut = data.length <= maxOpenBytes ? 0 : data.indexOf(carriageReturn, data.length - maxOpenBytes);
    if (cut >= 0) line.open = { stream, data: data.slice(cut), style: initial };
  }
  return line;
}
