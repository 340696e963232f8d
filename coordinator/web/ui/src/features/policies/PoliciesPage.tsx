import { useQuery } from "@connectrpc/connect-query";
import { Plus, ShieldCheck } from "lucide-react";
import { Link } from "wouter";
import { PolicyService } from "@proto/policy_pb";
import { Button, Snippet } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { actorName, sentence } from "@/lib/format";
import { paths } from "@/lib/paths";
import { ApplyDialog, useManagedScopes } from "./ApplyDialog";

const sectionNames: Record<string, string> = { review: "Merging", promote: "Promotion", break_glass: "Break-glass" };

export default function PoliciesPage() {
  const manage = useManagedScopes().length > 0;
  const [dialog, open, close] = useDialog();
  const list = useQuery(PolicyService.method.listPolicies, {});
  return (
    <Page
      title="Policies"
      lead="Rules for merging and promotion. Every policy that applies must be met, and a service file can only add to them."
      actions={
        manage && (
          <Button icon={Plus} onClick={() => open(<ApplyDialog onClose={close} />)}>
            Add policy
          </Button>
        )
      }
    >
      <Card>
        <Loaded query={list}>
          {({ policies }) =>
            policies.length === 0 ? (
              <Empty icon={ShieldCheck} title="No policies">
                <p>
                  A policy can require reviews before a merge, and approvals, soak time or a deploy window before a promotion.{" "}
                  {manage ? "Add one here, or from a file:" : "An admin can add one:"}
                </p>
                <Snippet text="slipway policy apply -f policy.yaml" />
              </Empty>
            ) : (
              <Table
                rows={policies}
                rowKey={({ tenant, name }) => `${tenant}/${name}`}
                columns={[
                  {
                    title: "Name",
                    cell: ({ name, tenant, description }) => (
                      <div className="lines">
                        <Link href={paths.policy(name, tenant)}>
                          <strong>{name}</strong>
                        </Link>
                        {description && <small>{description}</small>}
                      </div>
                    ),
                  },
                  { title: "Owner", cell: ({ tenant }) => tenant || <span className="muted">Cluster</span> },
                  { title: "Applies to", cell: ({ applies }) => sentence(applies) },
                  {
                    title: "Rules",
                    cell: ({ sections }) => (
                      <div className="chips">
                        {sections.map((section) => (
                          <Badge key={section}>{sectionNames[section] ?? section}</Badge>
                        ))}
                      </div>
                    ),
                  },
                  { title: "Version", cell: ({ version }) => version },
                  {
                    title: "Updated",
                    cell: ({ appliedAt, appliedBy }) => (
                      <>
                        <Ago at={appliedAt} /> by {actorName(appliedBy)}
                      </>
                    ),
                  },
                ]}
              />
            )
          }
        </Loaded>
      </Card>
      {dialog}
    </Page>
  );
}
