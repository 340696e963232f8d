import { Fragment, type ReactNode, useEffect, useRef } from "react";
import { Link } from "wouter";
import { useTitle } from "@/lib/hooks";

export function Page({
  title,
  lead,
  actions,
  narrow,
  children,
}: {
  title: string;
  lead?: ReactNode;
  actions?: ReactNode;
  narrow?: boolean;
  children: ReactNode;
}) {
  useTitle(title);
  return (
    <div className={`page ${narrow ? "narrow" : ""}`}>
      <div className="page-header">
        <div>
          <h1>{title}</h1>
          {lead && <p className="muted">{lead}</p>}
        </div>
        <div className="actions">{actions}</div>
      </div>
      {children}
    </div>
  );
}

export function Card({
  title,
  lead,
  actions,
  padded,
  children,
}: {
  title?: string;
  lead?: ReactNode;
  actions?: ReactNode;
  padded?: boolean;
  children: ReactNode;
}) {
  return (
    <section className="card" aria-label={title}>
      {title && (
        <div className="card-header">
          <div>
            <h2>{title}</h2>
            {lead && <p className="muted">{lead}</p>}
          </div>
          <div className="actions">{actions}</div>
        </div>
      )}
      {padded ? <div className="card-body">{children}</div> : children}
    </section>
  );
}

export interface Tab {
  href: string;
  title: string;
  current: boolean;
  count?: number;
  /** Shown in place of the count. */
  failures?: number;
}

/** Tabs are links, so that each view has a URL. */
export function Tabs({ label, tabs, vertical }: { label: string; tabs: Tab[]; vertical?: boolean }) {
  const nav = useRef<HTMLElement>(null);
  const current = tabs.findIndex((tab) => tab.current);
  useEffect(() => {
    // On a phone the tabs scroll sideways.
    const link = nav.current?.children[current];
    if (link instanceof HTMLElement) nav.current?.scrollTo({ left: link.offsetLeft - nav.current.clientWidth / 3 });
  }, [current]);
  return (
    <nav ref={nav} className={vertical ? "tabs vertical" : "tabs"} aria-label={label}>
      {tabs.map((tab) => (
        <Link key={tab.title} href={tab.href} aria-current={tab.current ? "page" : undefined}>
          {tab.title}
          {tab.failures ? (
            <span className="count tone-danger">{tab.failures.toLocaleString("en")} failed</span>
          ) : tab.count ? (
            <span className="count">{tab.count.toLocaleString("en")}</span>
          ) : null}
        </Link>
      ))}
    </nav>
  );
}

/** A list of names and values. It omits rows without a value. */
export function Facts({ rows }: { rows: [string, ReactNode][] }) {
  return (
    <dl className="facts">
      {rows
        .filter(([, value]) => Boolean(value))
        .map(([name, value]) => (
          <Fragment key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </Fragment>
        ))}
    </dl>
  );
}

export function Stat({ label, value, note }: { label: string; value: ReactNode; note?: ReactNode }) {
  return (
    <div className="stat">
      <span className="muted">{label}</span>
      <strong>{value}</strong>
      {note && <small>{note}</small>}
    </div>
  );
}
