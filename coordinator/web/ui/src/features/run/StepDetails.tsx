import { useQuery } from "@connectrpc/connect-query";
import { Link } from "wouter";
import type { Attempt, AttemptCache, AttemptImage, AttemptWorkspace, Run, Step, ToolCacheUse, Usage } from "@proto/types_pb";
import { WorkflowService } from "@proto/views_pb";
import { Snippet } from "@/components/Button";
import { Card, Facts, Stat } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { StatusIcon } from "@/components/Status";
import { Table } from "@/components/Table";
import { Elapsed, ExactTime } from "@/components/Time";
import { Yaml } from "@/components/Yaml";
import { bytes, duration, elapsed, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { isFinished } from "@/lib/states";
import { ArtifactTable } from "./ArtifactsTab";
import { partCost, partName } from "./preparation";
import { stepRef } from "./dialogs";
import { LiveServiceLog } from "./LiveServiceLog";
import { StepFiles } from "./StepFiles";
import { Overrides } from "./WorkflowTab";

export function StepDetails({ run, step, attempt }: { run: Run; step: Step; attempt: Attempt | undefined }) {
  const definition = useQuery(WorkflowService.method.getRunWorkflow, { run: run.id, step: step.id });
  const outputs = Object.entries(step.outputs).sort();
  return (
    <div className="run-scroll stack">
      {attempt?.usage && <Resources usage={attempt.usage} seconds={attempt.finishedAt && elapsed(attempt, 0)} />}
      {attempt?.workspace && <Workspace workspace={attempt.workspace} />}
      {attempt && attempt.caches.length > 0 && <Caches caches={attempt.caches} />}
      {attempt && attempt.images.length > 0 && <Images images={attempt.images} />}
      {attempt && attempt.toolCaches.length > 0 && <ToolCaches uses={attempt.toolCaches} />}
      {attempt && (
        <Card title={`Attempt ${attempt.number}`} padded>
          <Facts
            rows={[
              ["State", words(attempt.state)],
              ["Exit code", attempt.exitCode?.toString()],
              ["Agent", attempt.agent && <Link href={paths.agent(attempt.agentId)}>{attempt.agent}</Link>],
              ["Zone", attempt.zone],
              ["Started", attempt.startedAt && <ExactTime at={attempt.startedAt} />],
              ["Time to start", attempt.startedAt && <Elapsed of={{ startedAt: attempt.queuedAt, finishedAt: attempt.startedAt }} />],
              ["Image digest", attempt.imageDigest && <code>{attempt.imageDigest}</code>],
              ["Log", attempt.logPath && <code>{attempt.logPath}</code>],
            ]}
          />
          <Snippet text={`slipway logs ${stepRef(run, step)}#${attempt.number}`} />
        </Card>
      )}
      {step.attempts.length > 1 && (
        <Card title="All attempts">
          <Table
            rows={step.attempts}
            rowKey={({ id }) => id}
            columns={[
              {
                title: "Attempt",
                cell: ({ number, state }) => (
                  <Link className="inline" href={paths.step(run.id, step.id, { attempt: number })}>
                    <StatusIcon state={state} />
                    Attempt {number}
                  </Link>
                ),
              },
              { title: "Result", cell: ({ message, state }) => message || words(state) },
              { title: "Agent", cell: ({ agent, zone }) => (zone ? `${agent} (${zone})` : agent) },
              { title: "Duration", cell: (each) => <Elapsed of={each} /> },
            ]}
          />
        </Card>
      )}
      {attempt && attempt.preparation.length > 0 && (
        <Card title="Preparation" lead="The agent fetches these concurrently, before the command starts." padded>
          <Facts rows={attempt.preparation.map((part) => [partName(part), partCost(part)])} />
        </Card>
      )}
      {step.services.length > 0 && (
        <Card
          title="Service containers"
          lead="The step reaches each by its name. Their logs follow the step’s output once it has finished."
          padded
        >
          <Facts
            rows={step.services.map(({ id, image, condition }) => [
              id,
              <>
                <code>{image}</code>
                {condition && (
                  <>
                    {" "}
                    if <code>{condition}</code>
                  </>
                )}
              </>,
            ])}
          />
        </Card>
      )}
      {attempt &&
        !isFinished(attempt.state) &&
        step.services.map(({ id }) => <LiveServiceLog key={id} run={run.id} step={step.id} attempt={attempt.number} service={id} />)}
      {outputs.length > 0 && (
        <Card title="Outputs" padded>
          <Facts rows={outputs.map(([name, value]) => [name, <code className="pre-wrap">{value}</code>])} />
        </Card>
      )}
      {attempt && attempt.artifacts.length > 0 && (
        <Card title="Artifacts">
          <ArtifactTable run={run} artifacts={attempt.artifacts} />
        </Card>
      )}
      {attempt && isFinished(attempt.state) && <StepFiles run={run} step={step} attempt={attempt} />}
      <Overrides run={run} overrides={definition.data?.overrides ?? []} />
      <Card title="Definition" lead="As the server stored it, with defaults applied.">
        <Loaded query={definition}>{({ resolved }) => <Yaml text={resolved} label="the definition" />}</Loaded>
      </Card>
    </div>
  );
}

function Workspace({ workspace: { mode, origin, warning, earlierRun } }: { workspace: AttemptWorkspace }) {
  const [, before, name, after] = /^(.*?incremental from run )([^;]+)(.*)$/s.exec(origin) ?? [];
  const linked = earlierRun && name && (
    <>
      {before}
      <Link className="reference" href={paths.run(earlierRun)}>
        {name}
      </Link>
      {after}
    </>
  );
  return (
    <Card title="Workspace" padded>
      <Facts
        rows={[
          ["Mode", <code>{mode}</code>],
          ["Start", linked || origin],
          ["Warning", warning],
        ]}
      />
    </Card>
  );
}

function Caches({ caches }: { caches: AttemptCache[] }) {
  const describe = ({ key, origin, warning }: AttemptCache) => (
    <>
      {key && (
        <div>
          {origin ? `From ${origin}` : "Started empty"}, with the key <code>{key}</code>
        </div>
      )}
      {warning && (
        <div>
          <strong>Warning:</strong> {warning}
        </div>
      )}
    </>
  );
  return (
    <Card title="Caches" padded>
      <Facts rows={caches.map((cache) => [cache.path, describe(cache)])} />
    </Card>
  );
}

function Images({ images }: { images: AttemptImage[] }) {
  const describe = ({ id, pulledFrom }: AttemptImage) => (
    <>
      <code title={id}>{id.replace("sha256:", "").slice(0, 12)}</code>
      {pulledFrom && ", pulled"}
    </>
  );
  return (
    <Card title="Images" lead="The names that this step has set. Later steps start with them, on any host." padded>
      <Facts rows={images.map((image) => [image.name, describe(image)])} />
    </Card>
  );
}

function ToolCaches({ uses }: { uses: ToolCacheUse[] }) {
  const describe = (use: ToolCacheUse) =>
    [
      `${use.hits.toLocaleString()} ${use.hits === 1 ? "hit" : "hits"} (${bytes(use.hitBytes)})`,
      `${use.misses.toLocaleString()} ${use.misses === 1 ? "miss" : "misses"}`,
      `${bytes(use.downloadedBytes)} downloaded`,
      `${bytes(use.uploadedBytes)} uploaded`,
    ].join(", ");
  return (
    <Card title="Tool caches" padded>
      <Facts rows={uses.map((use) => [use.tool, describe(use)])} />
    </Card>
  );
}

function Resources({ usage, seconds }: { usage: Usage; seconds: number | undefined }) {
  return (
    <div className="stats">
      <Stat
        label="CPU time"
        value={duration(usage.cpuSeconds)}
        note={seconds ? `${(usage.cpuSeconds / seconds).toFixed(2)} CPUs on average` : undefined}
      />
      <Stat
        label="Peak memory"
        value={bytes(usage.maxMemory)}
        note={usage.memoryLimit > 0 ? `of ${bytes(usage.memoryLimit)}` : "no limit"}
      />
      <Stat label="Disk read" value={bytes(usage.readBytes)} />
      <Stat label="Disk written" value={bytes(usage.writeBytes)} />
    </div>
  );
}
