import { useQuery } from "@connectrpc/connect-query";
import { type AgentClock, type ClusterMember, ClusterService } from "@proto/cluster_pb";
import { live } from "@/api/client";
import { Card, Facts, Stat } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Badge, Callout } from "@/components/Status";
import { type Column, Table } from "@/components/Table";
import { count, duration, sentence, shortId, words } from "@/lib/format";

export function ClusterTab() {
  const cluster = useQuery(ClusterService.method.getCluster, {}, live);
  return (
    <Loaded query={cluster}>
      {({ members, leader, term, tolerates, warnings, rotation, agentClocks }) => {
        const zones = [...new Set(members.map(({ zone }) => zone))].sort();
        const newest = members.reduce((most, { applied }) => (applied > most ? applied : most), 0n);
        return (
          <>
            {!leader && (
              <Callout tone="danger" title="The cluster has no leader">
                Running steps continue, but nothing starts until a majority of the voters is reachable.
              </Callout>
            )}
            {warnings.map((warning) => (
              <Callout key={warning} tone="warning">
                {sentence(warning)}
              </Callout>
            ))}
            {rotation && (
              <Callout tone="active">
                The {rotation.what} is being rotated (phase {rotation.phase}).
              </Callout>
            )}
            <div className="stats">
              <Stat label="Reachable coordinators" value={`${members.filter(({ answers }) => answers).length} of ${members.length}`} />
              <Stat label="Failures tolerated" value={tolerates} />
              <Stat label="Zones" value={zones.length} />
              <Stat label="Raft term" value={term.toString()} />
            </div>
            <div className="grid">
              {zones.map((zone) => {
                const here = members.filter((member) => member.zone === zone);
                return (
                  <Card key={zone} title={zone ? `Zone ${zone}` : "No zone"} padded actions={<ZoneHealth members={here} />}>
                    {here.map((member) => (
                      <Member key={member.node} member={member} newest={newest} />
                    ))}
                  </Card>
                );
              })}
            </div>
            {agentClocks.length > 0 && (
              <Card title="Clocks of agents" lead="Compared with the clock that most coordinators share, largest offset first.">
                <Table rows={agentClocks} rowKey={({ agent }) => agent} columns={clockColumns} />
              </Card>
            )}
          </>
        );
      }}
    </Loaded>
  );
}

function clockOffset(seconds: number | undefined): string {
  if (seconds === undefined) return "";
  if (Math.abs(seconds) < 0.05) return "In sync";
  return `${duration(Math.abs(seconds))} ${seconds > 0 ? "ahead" : "behind"}`;
}

const latency = (seconds: number | undefined) => seconds !== undefined && `${(seconds * 1000).toFixed(1)} ms`;

const clockColumns: Column<AgentClock>[] = [
  { title: "Agent", cell: ({ name }) => name },
  { title: "Clock", cell: ({ clockOffsetSeconds }) => clockOffset(clockOffsetSeconds) },
];

function ZoneHealth({ members }: { members: ClusterMember[] }) {
  const down = members.filter(({ answers }) => !answers).length;
  if (down > 0) return <Badge tone="danger">{down} unreachable</Badge>;
  if (members.some(({ warnings }) => warnings.length > 0)) return <Badge tone="warning">Needs attention</Badge>;
  return <Badge tone="success">Healthy</Badge>;
}

function Member({ member, newest }: { member: ClusterMember; newest: bigint }) {
  const lag = Number(newest - member.applied);
  return (
    <>
      <h3 className="inline">
        <code title={member.node}>{shortId(member.node)}</code>
        {member.answers ? (
          <Badge tone={member.leader ? "active" : "neutral"}>{words(member.state)}</Badge>
        ) : (
          <Badge tone="danger">Unreachable</Badge>
        )}
        {!member.voter && <Badge>Non-voter</Badge>}
      </h3>
      <Facts
        rows={[
          ["Address", member.address],
          ["Version", member.version],
          ["Replication", member.answers && (lag > 0 ? `${count(lag, "entry", "entries")} behind` : "Up to date")],
          ["Clock", clockOffset(member.clockOffsetSeconds)],
          ["Fsync", latency(member.fsyncSeconds)],
          ["Commit", latency(member.commitSeconds)],
          ["Problem", member.problem],
        ]}
      />
    </>
  );
}
