import { useEffect, useState } from "react";
import { logClient } from "@/api/client";
import type { LogRef } from "./source";

export interface Match {
  /** From 0. */
  line: number;
  text: string;
}

export interface Scan {
  matches: Match[];
  /** The number of lines up to which the log was searched. */
  scanned: number;
  done: boolean;
  error?: unknown;
}

interface Query {
  query: string;
  regex?: boolean;
  caseSensitive?: boolean;
  from?: number;
  limit: number;
}

export const maxMatches = 1000;

/** Searches a log on the server until it ends or `limit` lines have matched. */
export async function scan(
  ref: LogRef,
  { from = 0, limit, ...query }: Query,
  signal?: AbortSignal,
  onProgress?: (scan: Scan) => void,
): Promise<Scan> {
  let result: Scan = { matches: [], scanned: from, done: false };
  while (!result.done) {
    const response = await logClient.searchLog(
      { ...ref, ...query, cursor: String(result.scanned), limit: limit - result.matches.length },
      { signal },
    );
    const matches = [...result.matches, ...response.matches.map(({ line, text }) => ({ line: line - 1, text }))];
    result = { matches, scanned: Number(response.cursor), done: response.done || matches.length >= limit };
    onProgress?.(result);
  }
  return result;
}

/** Runs a search and returns its results as they arrive. An empty query returns undefined. */
export function useScan(ref: LogRef, query: Omit<Query, "limit">): Scan | undefined {
  const key = JSON.stringify(query);
  const [state, setState] = useState<{ key: string; scan: Scan }>();
  const { query: text, regex, caseSensitive, from } = query;
  useEffect(() => {
    if (!text) return;
    const controller = new AbortController();
    const report = (scan: Scan) => setState({ key, scan });
    scan(ref, { query: text, regex, caseSensitive, from, limit: maxMatches }, controller.signal, report).catch((error: unknown) => {
      if (!controller.signal.aborted) report({ matches: [], scanned: 0, done: true, error });
    });
    return () => controller.abort();
  }, [ref, key, text, regex, caseSensitive, from]);
  if (!text) return undefined;
  return state?.key === key ? state.scan : { matches: [], scanned: 0, done: false };
}
