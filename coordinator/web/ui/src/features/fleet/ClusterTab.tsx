import { useQuery } from "@connectrpc/connect-query";
import { type ClusterMember, ClusterService } from "@proto/cluster_pb";
import { live } from "@/api/client";
import { Card, Facts, Stat } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Badge, Callout } from "@/components/Status";
import { count, sentence, shortId, words } from "@/lib/format";

export function ClusterTab() {
  const cluster = useQuery(ClusterService.method.getCluster, {}, live);
  return (
    <Loaded query={cluster}>
      {({ members, leader, term, tolerates, warnings, rotation }) => {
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
                const down = here.filter(({ answers }) => !answers).length;
                return (
                  <Card
                    key={zone}
                    title={zone ? `Zone ${zone}` : "No zone"}
                    padded
                    actions={down > 0 ? <Badge tone="danger">{down} unreachable</Badge> : <Badge tone="success">Healthy</Badge>}
                  >
                    {here.map((member) => (
                      <Member key={member.node} member={member} newest={newest} />
                    ))}
                  </Card>
                );
              })}
            </div>
          </>
        );
      }}
    </Loaded>
  );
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
          ["Problem", member.problem],
        ]}
      />
    </>
  );
}
