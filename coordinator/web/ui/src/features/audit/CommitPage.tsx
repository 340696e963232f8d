import { useQuery } from "@connectrpc/connect-query";
import { useParams } from "wouter";
import { AuditService } from "@proto/audit_pb";
import { Snippet } from "@/components/Button";
import { Change } from "@/components/Change";
import { Card, Page } from "@/components/Layout";
import { shellWord } from "@/lib/format";
import { CommitSummary } from "./CommitSummary";
import { Trace } from "./Trace";

export default function CommitPage() {
  const { sha } = useParams<{ sha: string }>();
  const change = useQuery(AuditService.method.traceCommit, { sha }).data?.change;
  return (
    <Page title={`Commit ${sha.slice(0, 8)}`}>
      {change && (
        <div className="run-change">
          <Change change={change} details />
        </div>
      )}
      <CommitSummary sha={sha} />
      <Card title="History" lead="Its runs, tests, merge, approvals, policy decisions and deployments, oldest first.">
        <Trace sha={sha} />
      </Card>
      <Snippet text={`slipway trace ${shellWord(sha)}`} />
    </Page>
  );
}
