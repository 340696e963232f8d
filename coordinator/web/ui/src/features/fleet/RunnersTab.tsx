import { useQuery } from "@connectrpc/connect-query";
import { Plus, Tags } from "lucide-react";
import { ActionsService, type ServedLabel } from "@proto/actions_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useAccess, useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { OutsideLink, RunLink } from "@/components/Links";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Callout } from "@/components/Status";
import { Table } from "@/components/Table";
import { sentence } from "@/lib/format";
import { ServeLabelDialog } from "./ServeLabelDialog";

const nameOf = ({ label, scope }: ServedLabel) => `${label} of ${scope}`;
const keyOf = (label: ServedLabel) => `${label.forge} ${nameOf(label)}`;

/** The labels for which the fleet starts the runners of GitHub and Gitea, and their jobs. */
export function RunnersTab() {
  const [dialog, open, close] = useDialog();
  const query = useQuery(ActionsService.method.listServedLabels, {}, live);
  const managed = useSession().tenants.flatMap(({ tenant, role }) => (role === "admin" ? tenant : []));
  const add = managed.length > 0 && (
    <Button icon={Plus} onClick={() => open(<ServeLabelDialog tenants={managed} onClose={close} />)}>
      Serve a label
    </Button>
  );
  return (
    <>
      <Card title="Served labels" lead="GitHub or Gitea runs the workflows, and the fleet starts a runner for each job." actions={add}>
        <Loaded query={query}>
          {({ labels }) =>
            labels.length === 0 ? (
              <Empty icon={Tags} title="No served labels">
                <p>
                  Serve a label, and a job moves to the fleet when you write that label in <code>runs-on</code>.
                </p>
              </Empty>
            ) : (
              <Labels labels={labels} />
            )
          }
        </Loaded>
        {dialog}
      </Card>
      <Waits labels={query.data?.labels ?? []} />
    </>
  );
}

function Labels({ labels }: { labels: ServedLabel[] }) {
  return (
    <Table
      rows={labels}
      rowKey={keyOf}
      columns={[
        {
          title: "Label",
          cell: ({ label, scope, url }) => (
            <div className="lines">
              <strong>{label}</strong>
              <small>
                <OutsideLink url={url}>{scope}</OutsideLink>
              </small>
            </div>
          ),
        },
        { title: "Tenant", cell: ({ tenant }) => tenant },
        { title: "Waiting", cell: ({ jobs }) => `${jobs?.waiting ?? 0}${jobs?.complete ? "" : " so far"}` },
        { title: "Running", cell: ({ jobs, max }) => `${jobs?.running ?? 0} of ${max}` },
        { title: "Image", cell: ({ jobImage }) => <small>{jobImage}</small> },
        { cell: (label) => <Remove label={label} /> },
      ]}
    />
  );
}

function Remove({ label }: { label: ServedLabel }) {
  const { tenant, url, forge } = label;
  if (!useAccess(tenant).manage) return null;
  return (
    <RemoveButton
      verb="Remove"
      name={nameOf(label)}
      consequence="Its running jobs finish. The other jobs wait on the forge until a runner has the label."
      onConfirm={() => act(ActionsService.method.unserveLabel, { tenant, url, forge, label: label.label })}
    />
  );
}

function Waits({ labels }: { labels: ServedLabel[] }) {
  const waits = labels.flatMap((label) => (label.jobs?.waits ?? []).map((wait, i) => ({ key: `${keyOf(label)} ${i}`, label, wait })));
  return (
    <>
      {labels.map(
        (label) =>
          label.jobs?.problem && (
            <Callout key={keyOf(label)} tone="danger" title={`The label ${nameOf(label)} has a problem`}>
              {sentence(label.jobs.problem)}
            </Callout>
          ),
      )}
      {waits.length > 0 && (
        <Card title="Why jobs wait">
          <Table
            rows={waits}
            rowKey={({ key }) => key}
            columns={[
              { title: "Label", cell: ({ label }) => nameOf(label) },
              { title: "Jobs", cell: ({ wait }) => wait.jobs },
              {
                title: "Reason",
                cell: ({ wait }) => (
                  <div className="lines">
                    <span>{sentence(wait.reason.replaceAll("`", ""))}</span>
                    <RunLink run={wait.run}>Show the runner</RunLink>
                  </div>
                ),
              },
              { title: "Oldest job", cell: ({ wait }) => <OutsideLink url={wait.oldest?.url ?? ""}>{wait.oldest?.name}</OutsideLink> },
            ]}
          />
        </Card>
      )}
    </>
  );
}
