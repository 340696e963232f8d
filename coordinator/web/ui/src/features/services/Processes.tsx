import { useQuery } from "@connectrpc/connect-query";
import { Ban, CalendarClock, Play, Scaling, ScrollText } from "lucide-react";
import { Link } from "wouter";
import type { ServiceProcess } from "@proto/hosting_pb";
import { type Job, type JobRun, ProcessService } from "@proto/processes_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge, StatusBadge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago, Elapsed, ExactTime } from "@/components/Time";
import { actorName, sentence } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths, type ServiceKey } from "@/lib/paths";
import { serviceArgs } from "./dialogs";
import type { SectionProps } from "./section";

const live = { refetchInterval: 2000 };

/** The processes and jobs of a service, and the history of one job. */
export function Processes({ target, service }: SectionProps) {
  const query = useQuery(ProcessService.method.listJobs, target, live);
  const [filter] = useFilters();
  return (
    <Loaded query={query}>
      {({ jobs }) => {
        const selected = jobs.find(({ name }) => name === filter("job")) ?? jobs[0];
        return (
          <>
            {service.processes.length > 0 && <ProcessTable target={target} service={service} />}
            {selected && <JobTable target={target} service={service} jobs={jobs} />}
            {selected && <Runs target={target} job={selected.name} />}
            {!selected && service.processes.length === 0 && (
              <Card>
                <Empty icon={CalendarClock} title="No processes or jobs">
                  <p>
                    Add <code>processes</code> to the service file for workers, and <code>jobs</code> for scheduled commands.
                  </p>
                </Empty>
              </Card>
            )}
          </>
        );
      }}
    </Loaded>
  );
}

function ProcessTable({ target, service }: SectionProps) {
  const { operate } = useAccess(service.tenant);
  const [dialog, open, close] = useDialog();
  return (
    <Card title="Processes" lead="They roll out and roll back with the service.">
      <Table
        rows={service.processes}
        rowKey={({ name }) => name}
        columns={[
          { title: "Process", cell: ({ name }) => <strong>{name}</strong> },
          {
            title: "Replicas",
            cell: ({ healthy, replicas, scaled }) => (
              <span className="inline">
                {healthy} of {replicas} healthy
                {scaled && <Badge title="The number of replicas overrides the service file">Scaled</Badge>}
              </span>
            ),
          },
          operate && {
            cell: (process) => (
              <Button icon={Scaling} onClick={() => open(<ScaleProcessDialog target={target} process={process} onClose={close} />)}>
                Scale…
              </Button>
            ),
          },
        ]}
      />
      {dialog}
    </Card>
  );
}

interface DialogProps {
  target: ServiceKey;
  onClose: () => void;
}

function ScaleProcessDialog({ target, process: { name, replicas }, onClose }: DialogProps & { process: ServiceProcess }) {
  const scale = (text: string) =>
    act(ProcessService.method.scaleProcess, { ...target, process: name, replicas: text === "" ? undefined : Number(text) });
  return (
    <FormDialog
      title={`Scale ${name}`}
      description="The number applies until a deployment changes the one in the service file."
      submit="Scale"
      onClose={onClose}
      command={`slipway service scale ${serviceArgs(target, "REPLICAS")} --process ${name}`}
      onSubmit={(values) => scale(values("replicas"))}
    >
      <Input
        name="replicas"
        label="Replicas"
        type="number"
        min={0}
        max={200}
        defaultValue={replicas}
        hint="Leave it empty to return to the configured number."
      />
    </FormDialog>
  );
}

function scheduleText({ schedule, timezone }: Job) {
  if (!schedule) return "Manual";
  return (
    <span>
      <code>{schedule}</code> {!schedule.startsWith("@every") && timezone}
    </span>
  );
}

function JobTable({ target, service, jobs }: SectionProps & { jobs: Job[] }) {
  const { operate } = useAccess(service.tenant);
  const [dialog, open, close] = useDialog();
  return (
    <Card title="Jobs" lead={target.sandbox ? "A sandbox runs jobs only on request." : "A job never overlaps itself."}>
      <Table
        rows={jobs}
        rowKey={({ name }) => name}
        columns={[
          { title: "Job", cell: ({ name }) => <Link href={paths.environment(target, "processes", { job: name })}>{name}</Link> },
          { title: "Schedule", cell: scheduleText },
          { title: "Next", cell: ({ nextAt }) => <ExactTime at={nextAt} /> },
          {
            title: "Last run",
            cell: ({ lastRun }) =>
              lastRun && (
                <span className="inline">
                  <StatusBadge state={lastRun.state} />
                  <Ago at={lastRun.createdAt} />
                </span>
              ),
          },
          operate && {
            cell: ({ name, lastRun }) => {
              const active = lastRun && !lastRun.done ? lastRun : undefined;
              return (
                <Button
                  icon={active ? Ban : Play}
                  onClick={() => open(<JobDialog target={target} job={name} active={active} onClose={close} />)}
                >
                  {active ? "Cancel…" : "Start…"}
                </Button>
              );
            },
          },
        ]}
      />
      {dialog}
    </Card>
  );
}

/** Cancels the active run, or starts one if there is none. */
function JobDialog({ target, job, active, onClose }: DialogProps & { job: string; active: JobRun | undefined }) {
  return (
    <FormDialog
      title={active ? `Cancel run ${active.number} of ${job}?` : `Start ${job} in ${target.environment}?`}
      description={active ? "Its container is stopped. The schedule continues." : "It runs the deployed release. The schedule stays."}
      submit={active ? "Cancel run" : "Start"}
      danger={Boolean(active)}
      onClose={onClose}
      command={`slipway job ${active ? "cancel" : "start"} ${serviceArgs(target, job)}`}
      onSubmit={() =>
        active
          ? act(ProcessService.method.cancelJob, { ...target, job, number: active.number })
          : act(ProcessService.method.startJob, { ...target, job })
      }
    />
  );
}

function Outcome({ run: { state, message, canceledBy, missedTicks, skippedTicks } }: { run: JobRun }) {
  const [cause = ""] = message.split(/; last output:|\n/);
  return (
    <div className="lines">
      <span>
        <StatusBadge state={state} />
      </span>
      {cause && <small>{sentence(cause)}</small>}
      {state === "canceled" && canceledBy && <small>By {actorName(canceledBy)}</small>}
      {missedTicks > 0 && <small>Missed ticks before it: {missedTicks}</small>}
      {skippedTicks > 0 && <small>Ticks skipped meanwhile: {skippedTicks}</small>}
    </div>
  );
}

function Runs({ target, job }: { target: ServiceKey; job: string }) {
  const { data } = useQuery(ProcessService.method.listJobRuns, { ...target, job }, live);
  if (!data?.runs.length) return null;
  return (
    <Card title={`Runs of ${job}`} lead="The last 50.">
      <Table
        rows={data.runs}
        rowKey={({ number }) => String(number)}
        columns={[
          { title: "Run", cell: ({ number }) => number },
          { title: "Result", cell: (run) => <Outcome run={run} /> },
          { title: "Exit code", cell: ({ exitCode }) => exitCode },
          { title: "Release", cell: ({ release }) => release },
          { title: "Started by", cell: ({ by }) => (by ? actorName(by) : "Schedule") },
          { title: "Created", cell: ({ createdAt }) => <Ago at={createdAt} /> },
          { title: "Duration", cell: (run) => <Elapsed of={run} /> },
          {
            cell: ({ number, instance, startedAt }) =>
              startedAt && (
                <Link className="button quiet" aria-label={`Logs of run ${number}`} href={paths.environment(target, "logs", { instance })}>
                  <ScrollText size={15} />
                  Logs
                </Link>
              ),
          },
        ]}
      />
    </Card>
  );
}
