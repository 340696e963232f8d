import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { useEffect, useState } from "react";
import type { Query } from "@/components/States";
import { isNotFound, isTransient, transport } from "./client";
import { backoff, longPoll, pause } from "./poll";

/**
 * Follows a method whose request has `version` and `wait_seconds`. Each watch holds one of the
 * browser's six HTTP/1.1 connections, so a page should have at most three.
 */
export function useWatch<I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  input: MessageInitShape<I>,
): Query<MessageShape<O>> {
  const key = JSON.stringify(input);
  const [state, setState] = useState<{ key: string; data?: MessageShape<O>; error?: unknown }>();
  const [round, setRound] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const stopped = () => signal.aborted;
    const follow = async () => {
      let version = "";
      const call = (waitSeconds: number, options: { signal: AbortSignal; timeoutMs: number }) => {
        const request = { ...(JSON.parse(key) as MessageInitShape<I>), version, waitSeconds };
        return transport.unary(method, options.signal, options.timeoutMs, undefined, request);
      };
      for (let failures = 0; !stopped();) {
        try {
          const response = version === "" ? await call(0, { signal, timeoutMs: 30_000 }) : await longPoll(signal, call);
          if (!response || stopped()) continue;
          const data = response.message as MessageShape<O> & { version: string };
          if (version === "" || data.version !== version) setState({ key, data });
          version = data.version;
          failures = 0;
          await pause(150, signal);
        } catch (error) {
          if (stopped()) return;
          setState((before) => ({ key, error, data: before?.key === key ? before.data : undefined }));
          // A link can be opened before its first deployment exists.
          if (!isTransient(error) && !isNotFound(error)) return;
          version = "";
          await pause(backoff(failures++), signal);
        }
      }
    };
    void follow();
    return () => controller.abort();
  }, [method, key, round]);
  const current = state?.key === key ? state : undefined;
  return { data: current?.data, error: current?.error, refetch: () => setRound((n) => n + 1) };
}
