import { useEffect, useEffectEvent, useState } from "react";
import { isTransient, logClient } from "@/api/client";
import { pause } from "@/api/poll";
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

const followMs = 500;

/**
 * Runs a search and returns its results as they arrive. It continues whenever the log's length, `total`, exceeds what it
 * has searched. An empty query returns undefined.
 */
export function useScan(ref: LogRef, { query, regex }: Pick<Query, "query" | "regex">, total: number): Scan | undefined {
  const key = JSON.stringify([query, regex]);
  const [state, setState] = useState<{ key: string; scan: Scan }>();
  const length = useEffectEvent(() => total);
  useEffect(() => {
    if (!query) return;
    const controller = new AbortController();
    const { signal } = controller;
    const stopped = () => signal.aborted;
    let found: Scan = { matches: [], scanned: 0, done: false };
    const report = (next: Scan) => {
      found = next;
      if (!stopped()) setState({ key, scan: next });
    };
    const follow = async () => {
      while (!stopped() && found.matches.length < maxMatches) {
        const before = found;
        if (!before.done || length() > before.scanned) {
          const request = { query, regex, from: before.scanned, limit: maxMatches - before.matches.length };
          try {
            await scan(ref, request, signal, (more) =>
              report({ matches: [...before.matches, ...more.matches], scanned: more.scanned, done: before.done || more.done }),
            );
          } catch (error) {
            report({ ...found, error });
            if (!isTransient(error)) return;
          }
        }
        await pause(followMs, signal);
      }
    };
    void follow();
    return () => controller.abort();
  }, [ref, key, query, regex]);
  if (!query) return undefined;
  return state?.key === key ? state.scan : { matches: [], scanned: 0, done: false };
}
