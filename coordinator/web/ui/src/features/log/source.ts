import { Code, ConnectError } from "@connectrpc/connect";
import type { ReadLogResponse } from "@proto/api_pb";
import { isTransient, runClient } from "@/api/client";
import { backoff, longPoll, pause } from "@/api/poll";
import { plain } from "./ansi";
import { type Line, parseRecord } from "./lines";

export interface LogRef {
  run: string;
  step: string;
  attempt: number;
}

export interface LogStatus {
  /** The number of lines; undefined until the first response. */
  total: number | undefined;
  ended: boolean;
  /** The last failure. A transient one is being retried. */
  error?: unknown;
}

const pageSize = 200;
const maxPages = 16;
const maxRequests = 3;
const followLimit = 1000;

/**
 * Gives random access to the lines of a log. It keeps a few pages around the lines on
 * screen, so its memory does not depend on the size of the log. Lines are addressed by
 * record number, which is the same on every coordinator, so a retry leaves no gap.
 */
export class LogSource {
  private status: LogStatus;
  private readonly pages = new Map<number, (Line | undefined)[]>();
  private readonly loading = new Set<number>();
  private readonly listeners = new Set<() => void>();
  private wanted: number[] = [];
  private signal: AbortSignal | undefined;

  /** `total` is the length of a finished log, if the caller knows it. */
  constructor(
    readonly ref: LogRef,
    total: number | undefined,
  ) {
    this.status = { total, ended: total !== undefined };
  }

  /** Starts loading and returns a function that stops it. */
  start(): () => void {
    const controller = new AbortController();
    this.signal = controller.signal;
    void this.follow(controller.signal);
    this.load();
    return () => controller.abort();
  }

  readonly subscribe = (notify: () => void): (() => void) => {
    this.listeners.add(notify);
    return () => this.listeners.delete(notify);
  };

  /** Returns a new object whenever the status or any line has changed. */
  readonly snapshot = (): LogStatus => this.status;

  line(index: number): Line | undefined {
    return this.pages.get(Math.floor(index / pageSize))?.[index % pageSize];
  }

  /** Replaces the set of lines to load and keep. */
  want(lines: number[]): void {
    this.wanted = lines;
    this.load();
  }

  retry(): void {
    this.update({ error: undefined });
    if (this.signal && !this.following) void this.follow(this.signal);
    this.load();
  }

  private following = false;

  private update(change: Partial<LogStatus>): void {
    this.status = { ...this.status, ...change };
    for (const notify of this.listeners) notify();
  }

  private load(): void {
    const { signal, status } = this;
    if (!signal || signal.aborted || (status.error && !isTransient(status.error))) return;
    for (const index of this.wanted) {
      const page = Math.floor(index / pageSize);
      if (this.loading.size === maxRequests) return;
      if (!this.line(index) && !this.loading.has(page)) void this.loadPage(page, signal);
    }
  }

  private async loadPage(page: number, signal: AbortSignal): Promise<void> {
    this.loading.add(page);
    let from = page * pageSize;
    while (this.line(from)) from++; // the server shortens a page of long lines
    try {
      const limit = (page + 1) * pageSize - from;
      const response = await runClient.readLog({ ...this.ref, cursor: String(from), limit }, { signal, timeoutMs: 30_000 });
      if (response.missing > 0 || response.records.length === 0) {
        throw new ConnectError("this part of the log is not in the object store at the moment", Code.Unavailable);
      }
      this.store(response);
      this.update({ error: undefined });
    } catch (error) {
      if (!signal.aborted) {
        this.update({ error });
        await pause(1000, signal);
      }
    }
    this.loading.delete(page);
    this.load();
  }

  /** Reads new lines until the log ends. */
  private async follow(signal: AbortSignal): Promise<void> {
    const stopped = () => signal.aborted;
    let cursor = "";
    this.following = true;
    for (let failures = 0; !this.status.ended && !stopped();) {
      try {
        const request = { ...this.ref, cursor, tail: pageSize, limit: followLimit };
        const response =
          cursor === "" || failures > 0
            ? await runClient.readLog(request, { signal, timeoutMs: 30_000 })
            : await longPoll(signal, (waitSeconds, options) => runClient.readLog({ ...request, waitSeconds }, options));
        if (!response) continue;
        failures = 0;
        if (response.missing === 0) this.store(response);
        this.update({ total: Math.max(this.status.total ?? 0, Number(response.cursor)), ended: response.end, error: undefined });
        // When output is faster than this loop, skip to the end. The lines in between load on demand.
        cursor = response.records.length === followLimit ? "" : response.cursor;
        await pause(100, signal);
      } catch (error) {
        if (stopped()) break;
        this.update({ error });
        if (!isTransient(error)) break;
        await pause(backoff(failures++), signal);
      }
    }
    this.following = false;
  }

  private store({ records, cursor }: ReadLogResponse): void {
    let index = Number(cursor) - records.length;
    let style = plain;
    for (const record of records) {
      const before = this.line(index - 1);
      const line = parseRecord(record, before, style);
      if (!line.system) style = line.style;
      // A new object, so that its row renders again.
      if (before && line.continues)
        this.pages.get(Math.floor((index - 1) / pageSize))?.splice((index - 1) % pageSize, 1, { ...before, continued: true });
      const number = Math.floor(index / pageSize);
      const page = this.pages.get(number) ?? [];
      if (line.continues || !page[index % pageSize]) page[index % pageSize] = { ...line, continued: page[index % pageSize]?.continued };
      index++;
      this.pages.set(number, page);
    }
    const keep = new Set(this.wanted.map((line) => Math.floor(line / pageSize)));
    for (const number of this.pages.keys()) {
      if (this.pages.size > maxPages && !keep.has(number)) this.pages.delete(number);
    }
  }
}
