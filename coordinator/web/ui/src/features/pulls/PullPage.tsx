import { useQuery } from "@connectrpc/connect-query";
import { GitPullRequest, ListX } from "lucide-react";
import { Link, useParams } from "wouter";
import { RunService } from "@proto/api_pb";
import { MergeService, type PullRequest } from "@proto/merge_pb";
import { RepoService } from "@proto/repos_pb";
import { type Sandbox, SandboxService } from "@proto/sandboxes_pb";
import { act } from "@/api/action";
import { isNotFound, live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Card, Facts, Page } from "@/components/Layout";
import { CommitLink, OutsideLink, RunLink } from "@/components/Links";
import { Empty, Loaded, Loading } from "@/components/States";
import { Callout, StatusBadge, StatusIcon, WithCode } from "@/components/Status";
import { Ago } from "@/components/Time";
import { CommitSummary } from "@/features/audit/CommitSummary";
import { Trace } from "@/features/audit/Trace";
import { Conditions } from "@/features/policies/Conditions";
import { RunList } from "@/features/run/RunList";
import { SandboxTable } from "@/features/services/SandboxTable";
import { actorName, sentence } from "@/lib/format";
import { PauseNotice, QueueControls } from "./QueueControls";
import { statusText } from "./status";

/** Returns the sandboxes of a pull request. A repository can have several links, one for each directory. */
function useSandboxes(link: string, number: number): Sandbox[] | undefined {
  const repos = useQuery(RepoService.method.listRepos, {}).data?.repos ?? [];
  const list = useQuery(SandboxService.method.listSandboxes, { pullRequest: number }, live);
  const urlOf = (id: string) => repos.find((repo) => repo.id === id)?.url ?? id;
  return list.isPending ? undefined : (list.data?.sandboxes ?? []).filter(({ repo }) => urlOf(repo) === urlOf(link));
}

export default function PullPage() {
  const params = useParams<{ repo: string; number: string }>();
  const number = Number(params.number) | 0;
  const query = useQuery(MergeService.method.getPullRequest, { repo: params.repo, number }, live);
  const sandboxes = useSandboxes(params.repo, number);
  // A query without data forgets its error during each refetch.
  if (!query.data && query.errorUpdateCount > 0 && (!query.error || isNotFound(query.error))) {
    return sandboxes ? <WithoutPolicy number={number} sandboxes={sandboxes} /> : <Loading />;
  }
  return <Loaded query={query}>{({ pullRequest }) => pullRequest && <Details pull={pullRequest} sandboxes={sandboxes ?? []} />}</Loaded>;
}

function WithoutPolicy({ number, sandboxes }: { number: number; sandboxes: Sandbox[] }) {
  const [first] = sandboxes;
  if (!first) {
    return (
      <Empty icon={GitPullRequest} title="Pull request not found">
        <p>It has no sandbox and no review policy applies to it, it ended more than 7 days ago, or you have no role in its tenant.</p>
        <Link className="button" href="/pulls">
          Show all pull requests
        </Link>
      </Empty>
    );
  }
  return (
    <Page title={`Pull request #${number}`}>
      <Callout tone="neutral">
        <span>
          No review <Link href="/policies">policy</Link> applies, so Slipway does not gate or merge this pull request.
        </span>
      </Callout>
      <CommitSummary sha={first.commit} />
      <Activity tenant={first.tenant} head={first.commit} sandboxes={sandboxes} />
    </Page>
  );
}

function Details({ pull, sandboxes }: { pull: PullRequest; sandboxes: Sandbox[] }) {
  const { repo, number, title, author, base, url, tenant, head } = pull;
  return (
    <Page
      title={title || `Pull request #${number}`}
      lead={
        <>
          {url ? <OutsideLink url={url}>{`${repo}#${number}`}</OutsideLink> : `${repo}#${number}`} by {author}, into <code>{base}</code>
        </>
      }
    >
      {pull.pause && <PauseNotice pause={pull.pause} />}
      <CommitSummary sha={head} />
      <div className="grid">
        <Card title="Conditions" padded>
          <Conditions verdict={pull.verdict} none="No condition applies." />
        </Card>
        <Queue pull={pull} />
      </div>
      <Activity tenant={tenant} head={head} sandboxes={sandboxes} />
    </Page>
  );
}

function Queue({ pull }: { pull: PullRequest }) {
  const { tenant, repoId, number, state, position, requestedBy, queuedAt, head, testBase, testRuns, mergeCommit } = pull;
  const failed = state === "removed" && !pull.message.startsWith("withdrawn by ");
  const { operate } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const dequeue = () =>
    open(
      <FormDialog
        title={`Remove #${number} from the queue?`}
        description="It is not merged until a user comments /merge on it."
        submit="Remove"
        danger
        onClose={close}
        onSubmit={() => act(MergeService.method.dequeuePullRequest, { tenant, repo: repoId, number })}
      />,
    );
  const actions = operate && ["queued", "testing"].includes(state) && (
    <Button icon={ListX} onClick={dequeue}>
      Remove from queue
    </Button>
  );
  const tests = testRuns.map((test) => (
    <span key={test.run || test.workflow} className="inline">
      {test.state && <StatusIcon state={test.state} />}
      <RunLink run={test.run}>{test.workflow}</RunLink>
    </span>
  ));
  return (
    <Card title="Merge queue" actions={actions} padded>
      <p>
        <span role="status" aria-label="Merge state">
          <StatusBadge state={state} />
        </span>{" "}
        {/* The card beside this one lists the conditions. */}
        <WithCode text={state === "waiting" && !pull.verdict?.open ? sentence(pull.message) : statusText(pull)} />
      </p>
      <Facts
        rows={[
          ["Head", <CommitLink sha={head} />],
          ["Position", position],
          ["Priority", pull.priority !== "normal" && pull.priority],
          ["Requested by", actorName(requestedBy)],
          ["Queued", queuedAt && <Ago at={queuedAt} />],
          ["Tested against", testBase && <CommitLink sha={testBase} />],
          ["Tests", tests.length > 0 && <span className="lines">{tests}</span>],
          ["Merged as", mergeCommit && <CommitLink sha={mergeCommit} />],
        ]}
      />
      {operate && !["merged", "closed"].includes(state) && <QueueControls pull={pull} />}
      {["waiting", "removed"].includes(state) && !requestedBy && (
        <small>
          Comment <code>{failed ? "/retry" : "/merge"}</code> on the pull request to queue it once its conditions are met.
        </small>
      )}
      {dialog}
    </Card>
  );
}

function Activity({ tenant, head, sandboxes }: { tenant: string; head: string; sandboxes: Sandbox[] }) {
  const runs = useQuery(RunService.method.listRuns, { tenant, sha: head, limit: 10, skipArchive: true }, live).data?.runs ?? [];
  return (
    <>
      {sandboxes.length > 0 && (
        <Card title="Sandboxes">
          <SandboxTable sandboxes={sandboxes} />
        </Card>
      )}
      {runs.length > 0 && (
        <Card title="Runs of the head commit">
          <RunList runs={runs} />
        </Card>
      )}
      <Card title="Trace" lead="What happened to the head commit, and to the commit that it was merged as.">
        <Trace key={head} sha={head} />
      </Card>
    </>
  );
}
