import { useQuery } from "@connectrpc/connect-query";
import { BadgeCheck } from "lucide-react";
import { type Badge, BadgeService } from "@proto/badges_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button, Snippet } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Table } from "@/components/Table";
import { shellWord } from "@/lib/format";

export function Badges({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const list = useQuery(BadgeService.method.listBadges, { tenant }, live);
  const [dialog, open, close] = useDialog();
  const toggle = (badge: Badge) => (
    <Button
      aria-label={`${badge.enabled ? "Disable" : "Enable"} the badge of ${badge.workflow} in ${badge.repository}`}
      onClick={() => open(<ToggleDialog tenant={tenant} badge={badge} onClose={close} />)}
    >
      {badge.enabled ? "Disable" : "Enable"}
    </Button>
  );
  return (
    <Card
      title="Status badges"
      lead={`A badge shows a workflow's latest result on the default branch to anyone who has its URL.${manage ? "" : " An admin of the tenant can enable one."}`}
    >
      <Loaded query={list}>
        {({ badges }) =>
          badges.length === 0 ? (
            <Empty icon={BadgeCheck} title="No workflows">
              <p>Link a repository that has a workflow on its default branch.</p>
            </Empty>
          ) : (
            <Table
              rows={badges}
              rowKey={(badge) => `${badge.repo}/${badge.file}`}
              columns={[
                {
                  title: "Workflow",
                  cell: (badge) => (
                    <div className="lines">
                      <strong>{badge.workflow}</strong>
                      <small>{badge.repository}</small>
                    </div>
                  ),
                },
                {
                  title: "Badge",
                  cell: (badge) => (badge.enabled ? <Preview badge={badge} /> : <span className="muted">Not public</span>),
                },
                manage && { cell: toggle },
              ]}
            />
          )
        }
      </Loaded>
      {dialog}
    </Card>
  );
}

function Preview({ badge }: { badge: Badge }) {
  return (
    <div className="lines">
      <span>
        {/* The query loads the image again when the status changes. */}
        <img src={`${badge.path}?${encodeURIComponent(badge.status)}`} alt={`${badge.workflow}: ${badge.status}`} height={20} />
      </span>
      <Snippet text={badge.markdown} label="Copy Markdown" />
    </div>
  );
}

function ToggleDialog({
  tenant,
  badge: { repo, file, workflow, enabled },
  onClose,
}: {
  tenant: string;
  badge: Badge;
  onClose: () => void;
}) {
  const verb = enabled ? "Disable" : "Enable";
  return (
    <FormDialog
      title={`${verb} the badge of ${workflow}?`}
      description={
        enabled
          ? "Its URL stops working permanently. If you enable the badge again, it has a new URL."
          : "Anyone who has the badge's URL can see the workflow's name and whether it passes, without signing in."
      }
      submit={verb}
      command={`slipway badge ${verb.toLowerCase()} ${shellWord(workflow)} --repo ${repo} --tenant ${tenant}`}
      onSubmit={() => act(BadgeService.method.setBadge, { tenant, repo, workflow: file, enabled: !enabled })}
      onClose={onClose}
    />
  );
}
