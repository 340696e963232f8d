import { Code, ConnectError } from "@connectrpc/connect";
import { CloudOff, Lock, type LucideIcon, SearchX, TriangleAlert } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { errorText, isTransient } from "@/api/client";
import { Button } from "./Button";
import { Callout, WithCode } from "./Status";

/** Explains why there is nothing to show, and what to do next. */
export function Empty({ icon: Icon, title, children }: { icon: LucideIcon; title: string; children?: ReactNode }) {
  return (
    <div className="empty">
      <Icon size={26} strokeWidth={1.5} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

export function Loading() {
  return (
    <div className="skeleton" role="status" aria-label="Loading">
      <div />
      <div />
      <div />
    </div>
  );
}

export function NotFound({ what }: { what: string }) {
  return (
    <Empty icon={SearchX} title={`${what} not found`}>
      <p>
        It does not exist, or it belongs to a tenant in which you have no role. Check the address, or ask an admin of that tenant to add
        you.
      </p>
      <Link className="button" href="/">
        Go to the home page
      </Link>
    </Empty>
  );
}

export function Failure({ error, retry }: { error: unknown; retry?: () => unknown }) {
  const { code } = ConnectError.from(error);
  if (code === Code.Unauthenticated) return <Loading />; // the sign-in page is about to load
  if (code === Code.PermissionDenied) {
    return (
      <Empty icon={Lock} title="Your role does not allow this">
        <p>
          <WithCode text={errorText(error)} />
        </p>
        <p>Ask an admin for a higher role.</p>
      </Empty>
    );
  }
  const transient = isTransient(error);
  return (
    <div role="alert">
      <Empty icon={transient ? CloudOff : TriangleAlert} title={transient ? "Slipway is unavailable" : "The request failed"}>
        <p>
          <WithCode text={errorText(error)} />
        </p>
        {retry && <Button onClick={retry}>Try again</Button>}
      </Empty>
    </div>
  );
}

export function Stale() {
  return (
    <Callout tone="warning" role="status">
      The coordinator is not answering, so this page may be out of date. Reconnecting…
    </Callout>
  );
}

export interface Query<T> {
  data: T | undefined;
  error: unknown;
  refetch: () => unknown;
}

/** Renders a query's data, or its loading or error state. Data stays visible through an outage. */
export function Loaded<T>({ query, children }: { query: Query<T>; children: (data: T) => ReactNode }) {
  if (query.error && (query.data === undefined || !isTransient(query.error))) return <Failure error={query.error} retry={query.refetch} />;
  if (query.data === undefined) return <Loading />;
  return (
    <>
      {query.error ? <Stale /> : null}
      {children(query.data)}
    </>
  );
}
