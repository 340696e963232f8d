import { useQuery } from "@connectrpc/connect-query";
import { Pencil } from "lucide-react";
import { Link, useLocation, useParams } from "wouter";
import { type Policy, PolicyService } from "@proto/policy_pb";
import { act } from "@/api/action";
import { isNotFound } from "@/api/client";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Card, Facts, Page } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Loaded, NotFound } from "@/components/States";
import { Badge, Callout } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { Yaml } from "@/components/Yaml";
import { actorName, sentence } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { ApplyDialog, useManagedScopes } from "./ApplyDialog";

export default function PolicyPage() {
  const { name } = useParams<{ name: string }>();
  const [filter] = useFilters();
  const tenant = filter("tenant");
  const query = useQuery(PolicyService.method.getPolicy, { name, tenant, cluster: !tenant, version: Number(filter("version")) | 0 });
  if (isNotFound(query.error)) return <NotFound what="Policy" />;
  return <Loaded query={query}>{({ policy, history }) => policy && <Version policy={policy} history={history} />}</Loaded>;
}

function Version({ policy, history }: { policy: Policy; history: Policy[] }) {
  const [, navigate] = useLocation();
  const [dialog, open, close] = useDialog();
  const { name, tenant } = policy;
  const newest = history[0] ?? policy;
  const actions = useManagedScopes().includes(tenant) && !policy.removed && (
    <>
      <Button icon={Pencil} onClick={() => open(<ApplyDialog policy={policy} onClose={close} />)}>
        {policy.version === newest.version ? "Edit" : "Restore this version"}
      </Button>
      {!newest.removed && (
        <RemoveButton
          verb="Remove"
          name={name}
          consequence="Its conditions stop applying immediately, so waiting promotions and merges may proceed. Its history stays."
          change={{ case: "removePolicy", value: { name, tenant, cluster: !tenant } }}
          onConfirm={() => act(PolicyService.method.removePolicy, { name, tenant, cluster: !tenant }).then(() => navigate("/policies"))}
        />
      )}
    </>
  );
  return (
    <Page title={name} lead={policy.description} actions={actions}>
      {newest.removed ? (
        <Callout tone="warning">This policy was removed and no longer applies.</Callout>
      ) : (
        policy.version !== newest.version && (
          <Callout tone="warning">
            <span>
              This is an earlier version. <Link href={paths.policy(name, tenant)}>Show the current one</Link>
            </span>
          </Callout>
        )
      )}
      {!policy.removed && (
        <Card title={`Version ${policy.version}`}>
          <div className="card-body">
            <Facts
              rows={[
                ["Owner", tenant ? `Tenant ${tenant}` : "Cluster"],
                ["Applies to", sentence(policy.applies)],
              ]}
            />
          </div>
          <Yaml text={policy.text} label="the policy" />
        </Card>
      )}
      <Card title="History">
        <Table
          rows={history}
          rowKey={({ version }) => String(version)}
          columns={[
            {
              title: "Version",
              cell: ({ version, removed }) => (
                <span className="inline">
                  <Link href={paths.policy(name, tenant, version)}>Version {version}</Link>
                  {removed ? <Badge tone="warning">Removed</Badge> : version === newest.version && <Badge tone="success">Current</Badge>}
                </span>
              ),
            },
            { title: "Applied by", cell: ({ appliedBy }) => actorName(appliedBy) },
            { title: "Time", cell: ({ appliedAt }) => <Ago at={appliedAt} /> },
          ]}
        />
      </Card>
      {dialog}
    </Page>
  );
}
