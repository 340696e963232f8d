import { useQuery } from "@connectrpc/connect-query";
import { EnvironmentService, HostingService } from "@proto/hosting_pb";
import { live } from "@/api/client";
import { type Option, Options } from "@/components/Form";
import { Card, Facts } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { useFilters } from "@/lib/hooks";
import { Changes } from "./Changes";
import type { SectionProps } from "./section";

export function Configuration({ target, service }: SectionProps) {
  const [filter, setFilters] = useFilters();
  const other = target.sandbox ? "" : filter("compare");
  const all = useQuery(HostingService.method.listServices, { service: target.service }, { enabled: !target.sandbox }).data?.services ?? [];
  const others = all.filter(({ environment, current }) => current && environment !== target.environment);
  const diff = useQuery(
    EnvironmentService.method.diffEnvironments,
    { service: target.service, from: target.environment, to: other },
    { ...live, enabled: other !== "" },
  );
  const { number = 0, config = [] } = service.current ?? service.latest ?? {};
  return (
    <Card
      title={other ? `Differences between ${target.environment} and ${other}` : `Configuration of deployment ${number}`}
      lead="Settings have their names from the service file. The values of secrets are never shown."
      actions={
        (others.length > 0 || other) && (
          <select aria-label="Compare with" value={other} onChange={(event) => setFilters({ compare: event.target.value })}>
            <Options
              options={[["", "No comparison"], ...others.map(({ environment }): Option => [environment, `Compare with ${environment}`])]}
            />
          </select>
        )
      }
    >
      {other ? (
        <Loaded query={diff}>
          {({ services: [difference] }) =>
            difference?.onlyIn ? (
              <p className="all-clear">The service runs only in {difference.onlyIn}.</p>
            ) : (
              <Changes changes={difference?.changes ?? []} from={target.environment} to={other} />
            )
          }
        </Loaded>
      ) : (
        <div className="card-body">
          <Facts rows={config.map(({ key, value }) => [key, <code className="pre-wrap">{value || '""'}</code>])} />
        </div>
      )}
    </Card>
  );
}
