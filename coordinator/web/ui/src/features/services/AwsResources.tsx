import { useQuery } from "@connectrpc/connect-query";
import { type Resource, ResourceService } from "@proto/resources_pb";
import { Card } from "@/components/Layout";
import { Badge, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { sentence, words } from "@/lib/format";
import type { ServiceKey } from "@/lib/paths";
import type { Tone } from "@/lib/states";

const tones: Record<string, Tone> = { ready: "success", failed: "danger" };

/** The service's CloudFormation stacks. It renders nothing for a service without any. */
export function AwsResources({ target: { service, environment, sandbox } }: { target: ServiceKey }) {
  const { data } = useQuery(ResourceService.method.listResources, { service, environment }, { refetchInterval: 5000 });
  const resources = data?.resources.filter(({ sandboxes }) => sandboxes === Boolean(sandbox)) ?? [];
  if (resources.length === 0) return null;
  return (
    <Card title="AWS resources" lead={sandbox ? "All sandboxes of the service share these." : "An unused resource keeps its data."}>
      <Table
        rows={resources}
        rowKey={({ stack }) => stack}
        columns={[
          { title: "Resource", cell: ({ name, stack }) => <strong title={stack}>{name}</strong> },
          { title: "Type", cell: ({ type }) => <span className="result">{type}</span> },
          { title: "State", cell: (resource) => <State resource={resource} /> },
          { title: "Variables", cell: ({ variables }) => <Variables variables={variables} /> },
          { title: "Changed", cell: ({ updatedAt }) => <Ago at={updatedAt} /> },
        ]}
      />
    </Card>
  );
}

function State({ resource: { state, stackStatus, used, error } }: { resource: Resource }) {
  return (
    <div>
      <Badge tone={tones[state] ?? "active"} title={stackStatus}>
        {words(state)}
      </Badge>{" "}
      {!used && <Badge>Unused</Badge>}
      {error && (
        <p className="pre-wrap">
          <WithCode text={sentence(error)} />
        </p>
      )}
    </div>
  );
}

function Variables({ variables }: Pick<Resource, "variables">) {
  return (
    <div>
      {Object.entries(variables)
        .sort()
        .map(([name, value]) => (
          <div key={name}>
            <code className="result" title={value}>
              {name}
            </code>
          </div>
        ))}
    </div>
  );
}
