import type { Resources } from "@proto/types_pb";
import { Input, type Values } from "@/components/Form";

/** Chooses the agents and the resources of Actions jobs. */
interface Placement {
  queue: string;
  tags: Record<string, string>;
  resources?: Resources | undefined;
}

const gib = 2 ** 30;

export const splitList = (text: string) => text.split(/[\s,]+/).filter(Boolean);

export const tagsOf = (placement?: Placement) => Object.entries(placement?.tags ?? {}).map(([key, value]) => `${key}=${value}`);

/** Reads PlacementFields. The form has no field for the limit of processes, which stays as it is. */
export function placementOf(values: Values, current?: Placement) {
  const pairs = splitList(values("tags")).map((tag) => {
    const [key = "", ...value] = tag.split("=");
    return [key, value.join("=")] as const;
  });
  const pids = current?.resources?.pids ?? 0;
  return {
    queue: values("queue").trim(),
    tags: Object.fromEntries(pairs),
    resources: { cpu: Number(values("cpu")), memory: Number(values("memory")) * gib, disk: Number(values("disk")) * gib, pids },
  };
}

export function PlacementFields({ current }: { current?: Placement | undefined }) {
  const { cpu = 0, memory = 0, disk = 0 } = current?.resources ?? {};
  const amount = { type: "number", min: 0, step: "any" };
  return (
    <>
      <Input name="queue" label="Queue" defaultValue={current?.queue} placeholder="default" />
      <Input name="tags" label="Agent tags" defaultValue={tagsOf(current).join(", ")} placeholder="gpu=a100" />
      <Input name="cpu" label="CPUs" {...amount} defaultValue={cpu || undefined} />
      <Input name="memory" label="Memory in GiB" {...amount} defaultValue={memory / gib || undefined} />
      <Input name="disk" label="Disk in GiB" {...amount} defaultValue={disk / gib || undefined} />
    </>
  );
}
