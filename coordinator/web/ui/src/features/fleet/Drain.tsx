import { useQuery } from "@connectrpc/connect-query";
import { Pause, Play } from "lucide-react";
import { useState } from "react";
import { AdminService } from "@proto/api_pb";
import { type DrainPlan, FleetService } from "@proto/fleet_pb";
import type { Agent } from "@proto/types_pb";
import { act, report } from "@/api/action";
import { errorText } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, Select, type Values } from "@/components/Form";
import { Callout, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { toast } from "@/components/Toasts";
import { count, sentence, shellWord, words } from "@/lib/format";

/** Returns whether the user may drain an agent. It only hides controls: the server decides. */
function useManages(): (agent: Agent) => boolean {
  const { clusterRole, tenants } = useSession();
  return (agent) =>
    agent.state !== "gone" && (clusterRole === "admin" || tenants.some(({ tenant, role }) => tenant === agent.tenant && role === "admin"));
}

const isWithdrawn = ({ health }: Agent) => health?.source === "blame";
const isPaused = (agent: Agent) => Boolean(agent.drain) || isWithdrawn(agent);

const drainOptions = (values: Values) => ({
  reason: values("reason"),
  deadlineSeconds: Number(values("deadline")),
  moveData: values("data") === "move",
});

function DrainFields() {
  return (
    <>
      <Input name="reason" label="Reason" hint="Optional. It is shown next to the agent." />
      <Select
        name="data"
        label="Volumes and databases"
        options={[
          ["stay", "Leave them on the host"],
          ["move", "Move them to other hosts"],
        ]}
      />
      <Select
        name="deadline"
        label="Running steps"
        options={[
          ["0", "Let them finish"],
          ["600", "Cancel after 10 minutes"],
          ["3600", "Cancel after 1 hour"],
        ]}
      />
    </>
  );
}

/** Drains or resumes one agent. A withdrawn agent has both buttons. */
export function DrainButtons({ agent }: { agent: Agent }) {
  const [dialog, open, close] = useDialog();
  const manages = useManages();
  if (!manages(agent)) return null;
  const drain = () =>
    open(
      <FormDialog
        title={`Drain ${agent.name}?`}
        description="The agent receives no new steps until you resume it."
        submit="Drain"
        onClose={close}
        command={`slipway agent drain ${shellWord(agent.name)}`}
        onSubmit={(values) => act(AdminService.method.drainAgent, { agent: agent.id, ...drainOptions(values) })}
      >
        <DrainFields />
      </FormDialog>,
    );
  return (
    <>
      {isPaused(agent) && (
        <Button icon={Play} onClick={() => report(act(AdminService.method.resumeAgent, { agent: agent.id }))}>
          Resume
        </Button>
      )}
      {!agent.drain && (
        <Button icon={Pause} onClick={drain}>
          Drain
        </Button>
      )}
      {dialog}
    </>
  );
}

/** Drains or resumes the agents of a pool, zone or tag. */
export function GroupButtons({ agents }: { agents: Agent[] }) {
  const [dialog, open, close] = useDialog();
  const managed = agents.filter(useManages());
  if (managed.length === 0) return null;
  return (
    <>
      <Button icon={Pause} onClick={() => open(<GroupDialog verb="Drain" agents={managed} onClose={close} />)}>
        Drain a group
      </Button>
      <Button
        icon={Play}
        disabled={!managed.some(isPaused)}
        onClick={() => open(<GroupDialog verb="Resume" agents={managed} onClose={close} />)}
      >
        Resume a group
      </Button>
      {dialog}
    </>
  );
}

const choices = (any: string, values: string[]): [string, string][] => [
  ["", any],
  ...[...new Set(values)].sort().flatMap((value): [string, string][] => (value ? [[value, value]] : [])),
];

function GroupDialog({ verb, agents, onClose }: { verb: "Drain" | "Resume"; agents: Agent[]; onClose: () => void }) {
  const [chosen, setChosen] = useState({ pool: "", zone: "", tag: "" });
  const [key = "", ...value] = chosen.tag.split("=");
  const selector = { pool: chosen.pool, zone: chosen.zone, tags: key ? { [key]: value.join("=") } : {} };
  const flags = Object.entries(chosen).flatMap(([name, text]) => (text ? `--${name} ${shellWord(text)}` : []));
  const preview = useQuery(FleetService.method.drainAgents, { selector, dryRun: true }, { enabled: flags.length > 0 });
  const affected = preview.data?.agents.filter((agent) => verb === "Drain" || isPaused(agent));
  const submit = async (values: Values) => {
    const changed = await (verb === "Drain"
      ? act(FleetService.method.drainAgents, { selector, ...drainOptions(values) })
      : act(FleetService.method.resumeAgents, { selector }));
    toast(`${verb === "Drain" ? "Drained" : "Resumed"} ${count(changed.agents.length, "agent")}`);
  };
  const field = (name: keyof typeof chosen, values: string[]) => (
    <Select
      label={words(name)}
      value={chosen[name]}
      options={choices(`Any ${name}`, values)}
      onChange={(event) => setChosen({ ...chosen, [name]: event.target.value })}
    />
  );
  const pools = agents.map(({ pool }) => pool);
  const zones = agents.map(({ tags }) => tags.zone ?? "");
  const tags = agents.flatMap((agent) => Object.entries(agent.tags).flatMap(([name, text]) => (name === "zone" ? [] : `${name}=${text}`)));
  return (
    <FormDialog
      title={`${verb} a group of agents`}
      description="Choose a pool, a zone or a tag. An agent must match all that you choose."
      submit={verb}
      disabled={!affected?.length}
      onClose={onClose}
      command={flags.length > 0 ? `slipway agent ${verb.toLowerCase()} ${flags.join(" ")}` : undefined}
      onSubmit={submit}
    >
      {field("pool", pools)}
      {field("zone", zones)}
      {field("tag", tags)}
      {preview.error && (
        <Callout tone="warning" role="status">
          <span>
            <WithCode text={errorText(preview.error)} />
          </span>
        </Callout>
      )}
      {affected && (
        <Callout tone="neutral" role="status" title={`This affects ${count(affected.length, "agent")}`}>
          {affected.map(({ name }) => name).join(", ")}
        </Callout>
      )}
      {verb === "Drain" && <DrainFields />}
    </FormDialog>
  );
}

/** What a drain does to the work on a host. */
export function DrainEffects({ plan }: { plan: DrainPlan }) {
  return (
    <Table
      rows={plan.effects}
      rowKey={(_, index) => String(index)}
      columns={[
        { title: "Work", cell: ({ kind, name, count: n }) => (name ? `${words(kind)} ${name}` : `${count(n, kind)} of other tenants`) },
        {
          title: "Outcome",
          cell: ({ outcome, detail }) => (
            <div className="lines">
              {words(outcome)}
              {detail && <small>{sentence(detail)}</small>}
            </div>
          ),
        },
      ]}
    />
  );
}
