import { useQuery } from "@connectrpc/connect-query";
import { Pencil } from "lucide-react";
import { type Quota as Limits, TenantService } from "@proto/selfservice_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Meter } from "@/components/Status";
import { bytes } from "@/lib/format";

const gibibyte = 2 ** 30;
const minute = 60;
const integer = (n: number) => n.toLocaleString("en");

/** `unit` is the size of what the form asks for, in the field's own unit. */
const resources = [
  { field: "runningSteps", name: "Running steps", input: "Running steps", unit: 1, show: integer },
  { field: "cpuMillis", name: "CPUs", input: "CPUs", unit: 1000, show: (millis: number) => String(millis / 1000) },
  { field: "memoryBytes", name: "Memory", input: "Memory in GiB", unit: gibibyte, show: bytes },
  { field: "queuedSteps", name: "Waiting steps", input: "Waiting steps", unit: 1, show: integer },
] as const;

export function Quota({ tenant }: { tenant: string }) {
  const admin = useSession().clusterRole === "admin";
  const [dialog, open, close] = useDialog();
  const quota = useQuery(TenantService.method.getQuota, { tenant }, live);
  const edit = admin && quota.data && (
    <Button icon={Pencil} onClick={() => open(<QuotaDialog tenant={tenant} limit={quota.data.limit} onClose={close} />)}>
      Edit
    </Button>
  );
  return (
    <Card
      title="Quota"
      lead="A step or service instance that would exceed a limit waits, and a step that exceeds its time is stopped. Only a cluster administrator can change the limits."
      actions={edit}
      padded
    >
      <Loaded query={quota}>
        {({ limit, used }) => (
          <div className="stats">
            {resources.map(({ field, name, show }) => {
              const [now, most] = [Number(used?.[field] ?? 0), Number(limit?.[field] ?? 0)];
              return (
                <div key={field} className="stat">
                  <span className="muted">{name}</span>
                  <strong>{show(now)}</strong>
                  <Meter label={name} used={now} limit={most} text={most > 0 ? `of ${show(most)}` : "no limit"} />
                </div>
              );
            })}
            <div className="stat">
              <span className="muted">Time for a step</span>
              <strong>{limit?.maxStepSeconds ? `${integer(limit.maxStepSeconds / minute)} min` : "No limit"}</strong>
            </div>
          </div>
        )}
      </Loaded>
      {dialog}
    </Card>
  );
}

function QuotaDialog({ tenant, limit, onClose }: { tenant: string; limit: Limits | undefined; onClose: () => void }) {
  const save = (values: Values) => {
    const read = (field: string, unit = 1) => Math.round(Number(values(field)) * unit);
    return act(TenantService.method.setQuota, {
      tenant,
      base: limit,
      limit: {
        runningSteps: read("runningSteps"),
        cpuMillis: BigInt(read("cpuMillis", 1000)),
        memoryBytes: BigInt(read("memoryBytes", gibibyte)),
        queuedSteps: read("queuedSteps"),
        maxStepSeconds: read("maxStepSeconds", minute),
      },
    });
  };
  return (
    <FormDialog
      title={`Quota of ${tenant}`}
      description="An empty field means no limit. For waiting steps it means the cluster’s default."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
    >
      <div className="field-row">
        {resources.map(({ field, input, unit }) => (
          <Input
            key={field}
            name={field}
            label={input}
            type="number"
            min={0}
            step={unit === 1 ? 1 : "any"}
            defaultValue={Number(limit?.[field]) / unit || ""}
          />
        ))}
      </div>
      <Input
        name="maxStepSeconds"
        label="Minutes for a step"
        type="number"
        min={0}
        step="any"
        defaultValue={Number(limit?.maxStepSeconds) / minute || ""}
      />
    </FormDialog>
  );
}
