import { useEffect, useEffectEvent, useRef, useState } from "react";

/** Runs an action once when the component appears. Unlike a query, nothing repeats it. */
export function useOnce<T>(action: () => Promise<T>): { data?: T; error?: unknown } {
  const [result, setResult] = useState<{ data?: T; error?: unknown }>({});
  const started = useRef(false);
  const run = useEffectEvent(action);
  useEffect(() => {
    if (started.current) return;
    started.current = true;
    run().then(
      (data) => setResult({ data }),
      (error: unknown) => setResult({ error }),
    );
  }, []);
  return result;
}
