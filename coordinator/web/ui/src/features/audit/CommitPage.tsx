import { useParams } from "wouter";
import { Snippet } from "@/components/Button";
import { Card, Page } from "@/components/Layout";
import { shellWord } from "@/lib/format";
import { Trace } from "./Trace";

export default function CommitPage() {
  const { sha } = useParams<{ sha: string }>();
  return (
    <Page title={`Commit ${sha.slice(0, 8)}`} lead="Its runs, tests, merge, approvals, policy decisions and deployments, oldest first.">
      <Card>
        <Trace sha={sha} />
      </Card>
      <Snippet text={`slipway trace ${shellWord(sha)}`} />
    </Page>
  );
}
