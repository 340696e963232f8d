import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { GitPullRequest } from "lucide-react";
import { Link } from "wouter";
import { MergeService, type PullRequest } from "@proto/merge_pb";
import { SandboxService } from "@proto/sandboxes_pb";
import { live } from "@/api/client";
import { TextFilter } from "@/components/Filters";
import { type Option, Options } from "@/components/Form";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge, StatusBadge, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { SandboxTable } from "@/features/services/SandboxTable";
import { words } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { PauseNotice } from "./QueueControls";
import { statusText } from "./status";

const views: Option[] = [
  ["", "Open"],
  ["queue", "In the merge queue"],
  ["all", "Open, and ended in the last 7 days"],
];

export default function PullsPage() {
  const [filter, setFilters] = useFilters();
  const show = filter("show");
  const wanted = filter("q").toLowerCase();
  const list = useQuery(
    MergeService.method.listPullRequests,
    { queueOnly: show === "queue", includeEnded: show === "all" },
    { ...live, placeholderData: keepPreviousData },
  );
  const sandboxes = useQuery(SandboxService.method.listSandboxes, {}, live).data?.sandboxes ?? [];
  return (
    <Page title="Pull requests" lead="Those to which a review policy applies, with each merge queue in order.">
      {list.data?.pauses.map((pause) => (
        <PauseNotice key={`${pause.repoId}/${pause.branch}`} pause={pause} />
      ))}
      <Card>
        <div className="filters" role="search" aria-label="Filter pull requests">
          <TextFilter label="Search" value={filter("q")} onChange={(q) => setFilters({ q })} />
          <select aria-label="Show" value={show} onChange={(event) => setFilters({ show: event.target.value })}>
            <Options options={views} />
          </select>
        </div>
        <Loaded query={list}>
          {({ pullRequests }) => {
            const rows = pullRequests.filter(({ repo, number, title, author }) =>
              `${repo}#${number} ${title} ${author}`.toLowerCase().includes(wanted),
            );
            return rows.length === 0 ? (
              <Empty icon={GitPullRequest} title={wanted || show ? "No pull request matches" : "No open pull requests"}>
                {wanted || show ? (
                  <p>Change or clear the filters.</p>
                ) : (
                  <p>
                    A pull request appears here when its repository is linked and a <Link href="/policies">policy</Link> has{" "}
                    <code>review</code> rules for it.
                  </p>
                )}
              </Empty>
            ) : (
              <Table
                rows={rows}
                rowKey={({ repoId, number }) => `${repoId}/${number}`}
                columns={[
                  {
                    title: "Pull request",
                    cell: ({ repo, repoId, number, title, author }) => (
                      <div className="lines">
                        <Link href={paths.pull(repoId, number)}>
                          <strong>{title}</strong>
                        </Link>
                        <small>
                          {repo}#{number} by {author}
                        </small>
                      </div>
                    ),
                  },
                  { title: "State", cell: (pull) => <State pull={pull} /> },
                  { title: "Status", cell: (pull) => <WithCode text={statusText(pull)} /> },
                  { title: "Updated", cell: ({ updatedAt }) => <Ago at={updatedAt} /> },
                ]}
              />
            );
          }}
        </Loaded>
      </Card>
      {sandboxes.length > 0 && (
        <Card title="Sandboxes">
          <SandboxTable sandboxes={sandboxes} />
        </Card>
      )}
    </Page>
  );
}

function State({ pull: { state, position, priority } }: { pull: PullRequest }) {
  const prioritized = priority !== "normal" && !["merged", "closed"].includes(state);
  return (
    <span className="chips">
      <StatusBadge state={state} />
      {position > 0 && <Badge>Position {position}</Badge>}
      {prioritized && <Badge tone={priority === "urgent" ? "danger" : "warning"}>{words(priority)} priority</Badge>}
    </span>
  );
}
