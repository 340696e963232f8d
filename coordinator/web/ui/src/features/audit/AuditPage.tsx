import { timestampFromDate } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { ScrollText } from "lucide-react";
import { Link } from "wouter";
import { AdminService } from "@proto/api_pb";
import type { AuditEntry } from "@proto/types_pb";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FilterBar } from "@/components/FilterBar";
import { TextFilter } from "@/components/Filters";
import { Options } from "@/components/Form";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Pager, Table } from "@/components/Table";
import { ExactTime } from "@/components/Time";
import { shortId } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";

const noFilters = { tenant: "", actor: "", action: "", run: "", from: "", to: "" };

/** Returns the start of a local day, some days after the one given as YYYY-MM-DD. */
function midnight(day: string, later: number) {
  const date = new Date(`${day}T00:00`);
  date.setDate(date.getDate() + later);
  return Number.isNaN(date.getTime()) ? undefined : timestampFromDate(date);
}

export default function AuditPage() {
  const { tenants } = useSession();
  const [filter, setFilters] = useFilters();
  const audit = useQuery(
    AdminService.method.listAudit,
    {
      tenant: filter("tenant"),
      actor: filter("actor"),
      action: filter("action"),
      run: filter("run"),
      since: midnight(filter("from"), 0),
      until: midnight(filter("to"), 1),
      before: filter("before"),
      limit: 50,
    },
    { placeholderData: keepPreviousData },
  );
  const actions = [...new Set(audit.data?.entries.flatMap(({ action }) => [action.split(".")[0] ?? action, action]))].sort();
  const text = (name: string, label: string, suggestions?: string[]) => (
    <TextFilter label={label} value={filter(name)} suggestions={suggestions} onChange={(value) => setFilters({ [name]: value })} />
  );
  const date = (name: string, label: string) => (
    <label>
      {label}
      <input type="date" value={filter(name)} onChange={(event) => setFilters({ [name]: event.target.value })} />
    </label>
  );
  const active = Object.keys(noFilters).filter(filter).length;
  const clear = active > 0 && (
    <Button variant="quiet" onClick={() => setFilters(noFilters)}>
      Clear
    </Button>
  );
  return (
    <Page title="Audit log" lead="Changes by users and tokens, newest first.">
      <Card>
        <FilterBar label="Filter the audit log" active={active} actions={clear}>
          <select aria-label="Tenant" value={filter("tenant")} onChange={(event) => setFilters({ tenant: event.target.value })}>
            <Options options={[["", "All tenants"], ...tenants.map(({ tenant }) => tenant)]} />
          </select>
          {text("actor", "Actor")}
          {text("action", "Action", actions)}
          {text("run", "Run")}
          {date("from", "From")}
          {date("to", "To")}
        </FilterBar>
        <Loaded query={audit}>
          {({ entries, next }) => (
            <>
              {entries.length === 0 ? (
                <Empty icon={ScrollText} title="No entry matches">
                  <p>{next ? "Older entries were not searched yet. Choose “Older” to continue." : "Change or clear the filters."}</p>
                </Empty>
              ) : (
                <Table
                  rows={entries}
                  rowKey={({ index }, i) => `${index}.${i}`}
                  columns={[
                    { title: "Action", cell: ({ action }) => <strong>{action}</strong> },
                    { title: "Actor", cell: ({ actor }) => actor },
                    { title: "Tenant", cell: ({ tenant }) => tenant || <span className="muted">Cluster</span> },
                    { title: "Details", cell: (entry) => <Details entry={entry} /> },
                    {
                      title: "Time",
                      cell: ({ at }) => (
                        <span className="muted">
                          <ExactTime at={at} />
                        </span>
                      ),
                    },
                  ]}
                />
              )}
              <Pager before={filter("before")} next={next} onPage={(before) => setFilters({ before })} />
            </>
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function Details({ entry: { run, step, reason, before, after } }: { entry: AuditEntry }) {
  return (
    <div className="lines">
      <span>
        {run && (
          <>
            <Link href={step ? paths.step(run, step) : paths.run(run)}>
              <code>
                {shortId(run)}
                {step && `/${step}`}
              </code>
            </Link>{" "}
          </>
        )}
        {[before, after].filter(Boolean).join(" → ")}
      </span>
      {reason && <small>Reason: {reason}</small>}
    </div>
  );
}
