import { useQuery } from "@connectrpc/connect-query";
import { Link } from "wouter";
import type { Run } from "@proto/types_pb";
import { type StepOverride, WorkflowService } from "@proto/views_pb";
import { Card, Facts } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Table } from "@/components/Table";
import { Yaml } from "@/components/Yaml";
import { actorName, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import type { RunTabProps } from "./tab";

export function WorkflowTab({ run }: RunTabProps) {
  const workflow = useQuery(WorkflowService.method.getRunWorkflow, { run: run.id }, { refetchOnWindowFocus: false });
  const pins = run.actions?.pins ?? [];
  const vars = Object.entries(run.vars).sort();
  return (
    <div className="run-scroll stack">
      <Card title="Source" lead={run.description} padded>
        <Facts
          rows={[
            ["Run", <code>{run.id}</code>],
            ["Repository", run.repo && <code>{run.repo}</code>],
            ["Ref", run.ref && <code>{run.ref}</code>],
            ["Commit", run.sha && <code>{run.sha}</code>],
            ["Event", words(run.event)],
            ["GitHub Actions event", run.actions && <code>{run.actions.event}</code>],
            ["Concurrency group", run.concurrencyGroup],
            ["Trust level", words(run.trust)],
          ]}
        />
      </Card>
      {pins.length > 0 && (
        <Card title="Actions" lead="The commit that each ref named when this run first used it. Retries use the same.">
          <Table
            rows={pins}
            rowKey={({ repo, ref }) => `${repo}@${ref}`}
            columns={[
              { title: "Repository", cell: ({ repo }) => <strong>{repo}</strong> },
              { title: "Ref", cell: ({ ref }) => <code>{ref}</code> },
              { title: "Commit", cell: ({ commit }) => <code>{commit}</code> },
            ]}
          />
        </Card>
      )}
      {vars.length > 0 && (
        <Card title="Stored variables" lead="As they were when the run was created." padded>
          <Facts rows={vars.map(([name, value]) => [name, <code className="pre-wrap">{value}</code>])} />
        </Card>
      )}
      <Loaded query={workflow}>
        {({ params, overrides, resolved }) => (
          <>
            {params.length > 0 && (
              <Card title="Parameters">
                <Table
                  rows={params}
                  rowKey={({ name }) => name}
                  columns={[
                    { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
                    { title: "Value", cell: ({ name }) => <code className="pre-wrap">{run.params[name]}</code> },
                    {
                      title: "Default",
                      cell: ({ defaultValue }) =>
                        defaultValue === undefined ? (
                          <span className="muted">Required</span>
                        ) : (
                          <code className="muted">{defaultValue}</code>
                        ),
                    },
                    { title: "Description", cell: ({ description }) => description },
                  ]}
                />
              </Card>
            )}
            <Overrides run={run} overrides={overrides} />
            <Card
              title="Resolved workflow"
              lead="As the server stored it, with defaults applied. Templates are rendered when a step starts."
            >
              <Yaml text={resolved} label="the workflow" />
            </Card>
          </>
        )}
      </Loaded>
    </div>
  );
}

export function Overrides({ run, overrides }: { run: Run; overrides: StepOverride[] }) {
  if (overrides.length === 0) return null;
  return (
    <Card title="Changed by a retry">
      <Table
        rows={overrides}
        rowKey={({ step }) => step}
        columns={[
          { title: "Step", cell: ({ step }) => <Link href={paths.step(run.id, step)}>{step}</Link> },
          {
            title: "Parameters",
            cell: ({ params }) => (
              <code>
                {Object.entries(params)
                  .map(([name, value]) => `${name}=${value}`)
                  .join(" ")}
              </code>
            ),
          },
          { title: "Variables", cell: ({ env }) => <code>{env.join(" ")}</code> },
          { title: "By", cell: ({ by }) => actorName(by) },
        ]}
      />
    </Card>
  );
}
