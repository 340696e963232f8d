import { useQuery } from "@connectrpc/connect-query";
import { KeyRound } from "lucide-react";
import { type ReactNode, useState } from "react";
import { Link } from "wouter";
import { HostingService, type Service } from "@proto/hosting_pb";
import type { EnvironmentOverview, ServiceSecret } from "@proto/overview_pb";
import { ProcessService } from "@proto/processes_pb";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Options } from "@/components/Form";
import { Card, Facts } from "@/components/Layout";
import { Badge, StatusBadge } from "@/components/Status";
import { Ago } from "@/components/Time";
import { words } from "@/lib/format";
import { paths } from "@/lib/paths";
import type { Tone } from "@/lib/states";
import { SetSecretDialog } from "./dialogs";
import { healthText, verdictOf } from "./health";
import { PeerMap } from "./Peers";

const slow = { refetchInterval: 5000 };

interface Props {
  name: string;
  tenant: string;
  overviews: EnvironmentOverview[];
  services: Service[];
}

/** Summarizes the processes, jobs, backups, secrets and peers of a service in one environment. */
export function Parts({ name, tenant, overviews, services }: Props) {
  const [chosen, setChosen] = useState("");
  const deployed = (environment: string) => services.some((each) => each.environment === environment && !each.sandbox);
  const overview =
    overviews.find(({ environment }) => environment === chosen) ??
    overviews.find(({ secrets }) => secrets.some(({ scope }) => !scope)) ??
    overviews.findLast(({ environment }) => deployed(environment)) ??
    overviews[0];
  const environment = overview?.environment ?? "";
  const target = { service: name, environment };
  const enabled = deployed(environment);
  const service = useQuery(HostingService.method.getService, target, { ...slow, enabled }).data?.service;
  const jobs = useQuery(ProcessService.method.listJobs, target, { ...slow, enabled }).data?.jobs;
  if (!overview) return null;
  const processes = paths.environment(target, "processes");
  return (
    <Card
      title={`Running in ${environment}`}
      actions={
        overviews.length > 1 && (
          <select aria-label="Environment to show" value={environment} onChange={(event) => setChosen(event.target.value)}>
            <Options options={overviews.map((each) => each.environment)} />
          </select>
        )
      }
      padded
    >
      <Facts
        rows={[
          [
            "Processes",
            <List none={enabled ? "…" : "Not deployed"}>
              {(service ? [{ name, text: healthText(service), href: paths.environment(target) }] : [])
                .concat(
                  service?.processes.map((p) => ({ name: p.name, text: `${p.healthy} of ${p.replicas} healthy`, href: processes })) ?? [],
                )
                .map((process) => (
                  <li key={process.href + process.name}>
                    <Link href={process.href}>{process.name}</Link> <span className="muted">{process.text}</span>
                  </li>
                ))}
            </List>,
          ],
          [
            "Jobs",
            <List none={enabled && !jobs ? "…" : "None"}>
              {(jobs ?? []).map(({ name: job, lastRun, nextAt }) => (
                <li key={job}>
                  <Link href={paths.environment(target, "processes", { job })}>{job}</Link>
                  {lastRun ? <StatusBadge state={lastRun.state} /> : <Badge>No run yet</Badge>}
                  {nextAt && (
                    <span className="muted">
                      next run <Ago at={nextAt} />
                    </span>
                  )}
                </li>
              ))}
            </List>,
          ],
          ["Backups", <Backups service={service} />],
          ["Secrets", <Secrets tenant={tenant} environment={environment} secrets={overview.secrets} />],
          ["Peers", service && <PeerMap service={name} state={verdictOf(service)} overview={overview} />],
        ]}
      />
    </Card>
  );
}

function List({ none, children }: { none: string; children: ReactNode[] }) {
  return children.length > 0 ? <ul className="parts">{children}</ul> : <span className="muted">{none}</span>;
}

const backupTones: Record<string, Tone> = { ok: "success", failed: "danger", overdue: "danger" };

export function BackupState({ state, error }: { state: string; error: string }) {
  return (
    <Badge tone={backupTones[state]} title={error}>
      {state === "ok" ? "OK" : words(state)}
    </Badge>
  );
}

function Backups({ service }: { service: Service | undefined }) {
  const hasData = service !== undefined && service.volumes.length + (service.data?.databases.length ?? 0) > 0;
  return (
    <List none={hasData ? "None is scheduled, although the service has data" : "None"}>
      {service?.data?.backups.map(({ volume, state, error, lastGood }) => (
        <li key={volume}>
          <Link href={paths.environment({ service: service.name, environment: service.environment }, "data")}>{volume}</Link>
          <BackupState state={state} error={error} />
          {lastGood && (
            <span className="muted">
              last good <Ago at={lastGood.startedAt} />
            </span>
          )}
        </li>
      )) ?? []}
    </List>
  );
}

function Secrets({ tenant, environment, secrets }: { tenant: string; environment: string; secrets: ServiceSecret[] }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const scopes: Record<string, string> = {
    environment: `for ${environment}`,
    repository: "for its repository",
    tenant: "for the tenant",
    registry: "registry login",
  };
  const set = (name: string) => open(<SetSecretDialog tenant={tenant} environment={environment} name={name} onClose={close} />);
  return (
    <>
      <List none="None">
        {secrets.map(({ name, scope, version, deployedVersion, registry }) => (
          <li key={`${name}/${String(registry)}`}>
            <code>{name}</code>
            {scope ? <span className="muted">{scopes[scope]}</span> : <Badge tone="danger">Missing</Badge>}
            {deployedVersion > 0 && version > deployedVersion && <Badge tone="warning">Changed since the deployment</Badge>}
            {!scope && !manage && <span className="muted">An admin of {tenant} can set it.</span>}
            {!scope && manage && registry && <Link href={paths.settings(tenant, "secrets")}>Add the registry login</Link>}
            {!scope && manage && !registry && (
              <Button icon={KeyRound} label={`Set ${name}`} onClick={() => set(name)}>
                Set
              </Button>
            )}
          </li>
        ))}
      </List>
      {dialog}
    </>
  );
}
