import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { ChartColumn, FlaskConical } from "lucide-react";
import { Link } from "wouter";
import { type FlakyTest, type UsageFigures, type UsageRow, UsageService } from "@proto/usage_pb";
import { useSession } from "@/app/session";
import { Options } from "@/components/Form";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Callout } from "@/components/Status";
import { type Column, Table } from "@/components/Table";
import { bytes, count, duration, sentence, shortId } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { hours, optional, percent, percentiles, saving, unusedMemory } from "./figures";
import { UsageCharts } from "./UsageCharts";
import "./usage.css";

const groupings = ["tenant", "workflow", "step", "agent"];
const yesterday = "yesterday/yesterday";
const periods = [yesterday, "7d", "30d", "90d", "365d"];
const isDate = (text: string) => /^\d{4}-\d\d-\d\d$/.test(text);

/** A period is SINCE or SINCE/UNTIL. */
function periodName(period: string): string {
  if (period === yesterday) return "Yesterday";
  if (period.includes("/")) return "Custom period";
  return /^\d+d$/.test(period) ? count(parseInt(period), "day") : `Since ${period}`;
}

export default function UsagePage() {
  const [filter, setFilters] = useFilters();
  const { tenants } = useSession();
  const scope = { tenant: filter("tenant"), since: filter("since") || "30d", until: filter("until") };
  const by = filter("by") || "workflow";
  const query = useQuery(UsageService.method.getUsage, { ...scope, by }, { placeholderData: keepPreviousData });
  const day = (name: "since" | "until", label: string) => (
    <label className="usage-day">
      {label}
      <input type="date" value={isDate(scope[name]) ? scope[name] : ""} onChange={(event) => setFilters({ [name]: event.target.value })} />
    </label>
  );
  const period = scope.until ? `${scope.since}/${scope.until}` : scope.since;
  const selectPeriod = (value: string) => {
    const [since = "", until = ""] = value.split("/");
    setFilters({ since, until });
  };
  const filters = (
    <>
      <select aria-label="Tenant" value={scope.tenant} onChange={(event) => setFilters({ tenant: event.target.value })}>
        <Options options={[["", "All your tenants"], ...tenants.map(({ tenant }) => tenant)]} />
      </select>
      <select aria-label="Period" value={period} onChange={(event) => selectPeriod(event.target.value)}>
        <Options options={[...new Set([...periods, period])].map((value) => [value, periodName(value)])} />
      </select>
      {day("since", "First day")}
      {day("until", "Last day")}
    </>
  );
  const grouping = (
    <select aria-label="Group by" value={by} onChange={(event) => setFilters({ by: event.target.value })}>
      <Options options={groupings.map((name) => [name, `By ${name}`])} />
    </select>
  );
  return (
    <Page title="Usage" lead="Finished attempts, by the UTC day on which they ended." actions={filters}>
      <Loaded query={query}>
        {({ total, days, rows, omitted, warnings, until }) =>
          scope.until && !until ? (
            <Callout tone="danger" role="alert" title="The leader's version does not support a last day">
              Upgrade the coordinators, or choose a period that ends today.
            </Callout>
          ) : (
            <>
              <Warnings title="These figures may be inexact" warnings={warnings} />
              {total && rows.length > 0 && <UsageCharts total={total} days={days} />}
              <Card
                title="Where the time goes"
                lead="Waits and durations are the median and 95th percentile. Cache savings compare passes with cold and warm tool caches. A dash means unknown."
                actions={grouping}
              >
                {rows.length > 0 ? (
                  <div className="usage-rows">
                    <Table rows={rows} rowKey={(_, i) => String(i)} columns={usageColumns} />
                  </div>
                ) : (
                  <Empty icon={ChartColumn} title="No finished attempts in this period" />
                )}
                <Omitted rows={omitted} command="slipway usage --limit 10000" />
              </Card>
              <FlakyTests scope={scope} shown={warnings} />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

/** The last name of a path, above the others. */
function Name({ path }: { path: string[] }) {
  const names = path.filter(Boolean);
  return (
    <div className="usage-name">
      <div>{names.at(-1) ?? "No agent"}</div>
      <small>{names.slice(0, -1).join(" · ")}</small>
    </div>
  );
}

function figure(title: string, text: (figures: UsageFigures) => string): Column<UsageRow> {
  return { title, cell: ({ figures }) => figures && text(figures) };
}

const usageColumns: Column<UsageRow>[] = [
  { title: "Name", cell: (row) => <Name path={[row.tenant, row.repo, row.workflow, row.step, row.agent]} /> },
  figure("Attempts", (f) => f.attempts.toLocaleString("en")),
  figure("Slot-hours", (f) => hours(f.slotSeconds)),
  figure("Failed", (f) => optional(f.failureRate, percent)),
  figure("Wait", (f) => percentiles(f.waitP50Seconds, f.waitP95Seconds)),
  figure("Duration", (f) => percentiles(f.durationP50Seconds, f.durationP95Seconds)),
  figure("Reuse saved", (f) => duration(f.reuseSavedSeconds)),
  figure("Caches saved", (f) => optional(f.cacheSavedSeconds, saving)),
  figure("Peak memory", (f) => optional(f.memoryPeakBytes, bytes)),
  figure("Unused", unusedMemory),
];

const flakyColumns: Column<FlakyTest>[] = [
  { title: "Test", cell: (test) => <Name path={[test.suite, test.name || "Unnamed"]} /> },
  { title: "Step", cell: (test) => <Name path={[test.tenant, test.repo, test.workflow, test.step]} /> },
  { title: "Flaked in", cell: (test) => `${test.flakyRuns} of ${count(test.runs, "run")}` },
  { title: "Last run", cell: (test) => <Link href={paths.run(test.lastRun, "tests")}>{shortId(test.lastRun)}</Link> },
];

function FlakyTests({ scope, shown }: { scope: { tenant: string; since: string; until: string }; shown: string[] }) {
  const query = useQuery(UsageService.method.rankFlakyTests, scope);
  return (
    <Loaded query={query}>
      {({ tests, omitted, warnings }) => (
        <>
          <Warnings title="The list of flaky tests may be incomplete" warnings={warnings.filter((text) => !shown.includes(text))} />
          <Card title="Flaky tests" lead="Tests that failed, and also passed with the same code, step and parameters.">
            {tests.length > 0 ? (
              <Table rows={tests} rowKey={(_, i) => String(i)} columns={flakyColumns} />
            ) : (
              <Empty icon={FlaskConical} title="No flaky tests in this period" />
            )}
            <Omitted rows={omitted} command="slipway tests --flaky --limit 10000" />
          </Card>
        </>
      )}
    </Loaded>
  );
}

function Warnings({ title, warnings }: { title: string; warnings: string[] }) {
  if (warnings.length === 0) return null;
  return (
    <Callout tone="warning" role="alert" title={title}>
      {warnings.map((text, i) => (
        <p key={i}>{sentence(text)}</p>
      ))}
    </Callout>
  );
}

function Omitted({ rows, command }: { rows: number; command: string }) {
  if (rows === 0) return null;
  return (
    <div className="card-body">
      <p className="muted">
        For {count(rows, "more row")}, use <code>{command}</code>.
      </p>
    </div>
  );
}
