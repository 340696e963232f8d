import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Webhook } from "lucide-react";
import { Link } from "wouter";
import { type Delivery, RepoService } from "@proto/repos_pb";
import { live } from "@/api/client";
import { type Option, Options } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { shortId, words } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";

function subject({ pullRequest, ref, sha }: Delivery): string {
  return [pullRequest ? `#${pullRequest}` : ref.replace(/^refs\/(heads|tags)\//, ""), sha.slice(0, 8)].filter(Boolean).join(" · ");
}

export function Deliveries({ tenant }: { tenant: string }) {
  const [filter, setFilters] = useFilters();
  const repos = useQuery(RepoService.method.listRepos, { tenant }).data?.repos ?? [];
  const deliveries = useQuery(
    RepoService.method.listDeliveries,
    { tenant, repo: filter("repo"), limit: 100 },
    { ...live, placeholderData: keepPreviousData },
  );
  const choose = repos.length > 1 && (
    <select aria-label="Repository" value={filter("repo")} onChange={(event) => setFilters({ repo: event.target.value })}>
      <Options
        options={[["", "All repositories"], ...repos.map(({ id, name, path }): Option => [id, path ? `${name} (${path})` : name])]}
      />
    </select>
  );
  return (
    <Card title="Deliveries" lead="The latest 100 events, and why each workflow did or did not start." actions={choose}>
      <Loaded query={deliveries}>
        {({ deliveries: rows }) =>
          rows.length === 0 ? (
            <Empty icon={Webhook} title="No deliveries yet">
              <p>
                Push to a <Link href={paths.settings(tenant, "repositories")}>linked repository</Link>, and the event appears here.
              </p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={(_, i) => String(i)}
              columns={[
                {
                  title: "Event",
                  cell: (row) => (
                    <div className="lines">
                      <strong>{words(row.event)}</strong>
                      <small>
                        <Ago at={row.receivedAt} />
                        {row.sender && ` by ${row.sender}`}
                      </small>
                    </div>
                  ),
                },
                {
                  title: "Source",
                  cell: (row) => (
                    <div className="lines">
                      {row.repoName}
                      <small>{subject(row)}</small>
                    </div>
                  ),
                },
                {
                  title: "Outcome",
                  cell: ({ done, outcome }) =>
                    done ? (
                      <div className="lines">
                        {outcome.map((line, i) => (
                          <span key={i}>{line}</span>
                        ))}
                      </div>
                    ) : (
                      <Badge tone="active">Processing</Badge>
                    ),
                },
                {
                  title: "Runs",
                  cell: ({ runs }) =>
                    runs.map((run) => (
                      <div key={run} className="numeric">
                        <Link href={paths.run(run)}>
                          <code>{shortId(run)}</code>
                        </Link>
                      </div>
                    )),
                },
              ]}
            />
          )
        }
      </Loaded>
    </Card>
  );
}
