/** Resolves after a delay, or earlier when the signal aborts or the tab is shown or hidden. */
export function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", done);
      document.removeEventListener("visibilitychange", done);
      resolve();
    };
    const timer = setTimeout(done, ms);
    signal.addEventListener("abort", done);
    document.addEventListener("visibilitychange", done);
  });
}

export function backoff(failures: number): number {
  return Math.min(250 * 2 ** failures, 3000);
}

const waitSeconds = 20;

/**
 * Makes one long poll and returns undefined if the tab was hidden meanwhile. A hidden tab
 * polls without waiting instead: over HTTP/1.1, all tabs share six connections.
 */
export async function longPoll<T>(
  signal: AbortSignal,
  call: (waitSeconds: number, options: { signal: AbortSignal; timeoutMs: number }) => Promise<T>,
): Promise<T | undefined> {
  if (document.hidden) await pause(5000, signal);
  const visibility = new AbortController();
  const abort = () => visibility.abort();
  document.addEventListener("visibilitychange", abort);
  try {
    // The timeout detects a coordinator that vanished without closing the connection.
    const options = { signal: AbortSignal.any([signal, visibility.signal]), timeoutMs: (waitSeconds + 10) * 1000 };
    return await call(document.hidden ? 0 : waitSeconds, options);
  } catch (error) {
    if (visibility.signal.aborted) return undefined;
    throw error;
  } finally {
    document.removeEventListener("visibilitychange", abort);
  }
}
