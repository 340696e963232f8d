import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { QueryClient } from "@tanstack/react-query";
import { RunService } from "@proto/api_pb";
import { LogService } from "@proto/views_pb";
import { paths } from "@/lib/paths";

/** The newest position in the replicated log that a response has shown: EPOCH.INDEX. */
let seen: string | undefined;

function newer(a: string, b: string): boolean {
  return a.localeCompare(b, "en", { numeric: true }) > 0;
}

/** Behind a load balancer, this keeps a lagging coordinator from answering with older state. */
const monotonicReads: Interceptor = (next) => async (request) => {
  if (seen) request.header.set("Slipway-Seen", seen);
  const response = await next(request).catch((error: unknown) => {
    // A cluster that was created again at this address would never catch up.
    if (ConnectError.from(error).code === Code.Unavailable) seen = undefined;
    throw error;
  });
  const index = response.header.get("Slipway-Index");
  if (index && (!seen || newer(index, seen))) seen = index;
  return response;
};

/** A full page load also discards the data of the session that ended. */
const signInWhenNeeded: Interceptor = (next) => async (request) => {
  try {
    return await next(request);
  } catch (error) {
    if (ConnectError.from(error).code === Code.Unauthenticated && !["/signin", "/invite"].includes(location.pathname)) {
      location.replace(paths.signIn(location.pathname + location.search + location.hash));
    }
    throw error;
  }
};

const connection = { baseUrl: "/", interceptors: [signInWhenNeeded, monotonicReads] };
export const transport = createConnectTransport({ ...connection, useBinaryFormat: true });
/** Sends JSON, in which an older coordinator refuses an unknown field instead of ignoring it. */
export const strictTransport = createConnectTransport(connection);
export const runClient = createClient(RunService, transport);
export const logClient = createClient(LogService, transport);

/** Reports whether the same call may succeed later. A network failure has the code Unknown. */
export function isTransient(error: unknown): boolean {
  return [Code.Unavailable, Code.Unknown, Code.DeadlineExceeded, Code.ResourceExhausted].includes(ConnectError.from(error).code);
}

export function isNotFound(error: unknown): boolean {
  return ConnectError.from(error).code === Code.NotFound;
}

export function errorText(error: unknown): string {
  const { rawMessage, cause } = ConnectError.from(error);
  if (cause instanceof TypeError) return "The coordinator is unreachable. Check your connection.";
  return rawMessage.charAt(0).toUpperCase() + rawMessage.slice(1);
}

/** Query options that refresh at an interval, and every few seconds during an outage. */
export function refreshEvery(ms: number | false) {
  return { refetchInterval: ({ state }: { state: { error: unknown } }) => (state.error && isTransient(state.error) ? 3000 : ms) };
}

export const queryClient = new QueryClient({
  defaultOptions: {
    queries: { retry: (failures, error) => failures < 2 && isTransient(error), networkMode: "always", ...refreshEvery(false) },
    mutations: { networkMode: "always" },
  },
});

/** Query options for lists that change while the page is open. */
export const live = { refetchInterval: 3000 };
