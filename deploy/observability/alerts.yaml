# Prometheus alerts for a fleet. Every member of the cluster has the same state, so
# they look at the greatest or least of what the members say, never at a sum.
groups:
  - name: slipway
    rules:
      - alert: SlipwayNoLeader
        expr: max(slipway_raft_has_leader) == 0 or absent(slipway_raft_has_leader)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The coordinators have no leader
          description: Nothing is submitted or scheduled; steps run on. Most of the coordinators must run and reach each other (slipway cluster status). If their disks are gone, see "Recover from permanent loss of quorum" in docs/operations.md.

      - alert: SlipwayMemberDown
        expr: min(up{job="slipway"}) by (instance) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Coordinator {{ $labels.instance }} does not answer
          description: The cluster stands no further loss with three coordinators. If its host is lost, see "Replace a coordinator" in docs/operations.md.

      - alert: SlipwayTooFewVoters
        # Whoever has one coordinator, and watches one, wants it so.
        expr: max(slipway_raft_voters) < 3 and count(up{job="slipway"}) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Only {{ $value }} coordinators vote
          description: The loss of one more stops the cluster. Add a coordinator.

      - alert: SlipwayMemberLags
        expr: max(slipway_state_index) - min(slipway_state_index) > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A coordinator is {{ $value }} entries behind
          description: Its disk or its line is slow. It answers with old state, and cannot take over.

      - alert: SlipwayEntryQuarantined
        expr: max(slipway_state_quarantined_entries) > 0
        labels: { severity: critical }
        annotations:
          summary: An entry of the log could not be applied
          description: All members left it out alike, so the state is whole. It is a fault of Slipway; slipway cluster log shows the entry.

      - alert: SlipwayMemberAstray
        expr: max(slipway_state_astray_members) > 0
        labels: { severity: critical }
        annotations:
          summary: A coordinator had another state than the majority
          description: It has left the cluster; if not, remove it (the log names it). Keep its data folder for a report, then start it with an empty one. Look at the host's memory and disk.

      - alert: SlipwayQueueStands
        expr: max by (queue) (slipway_queue_oldest_seconds) > 600
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A step waits in queue {{ $labels.queue }} for {{ $value | humanizeDuration }}
          description: slipway step show RUN/STEP tells why; most often there are too few agents with its tags.

      - alert: SlipwayAgentsSilent
        expr: max by (pool) (slipway_agents{state="silent"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} agents of pool {{ $labels.pool }} are silent"
          description: Their steps run elsewhere after lost_after. slipway agent ls names them; those that never come back are silent for 14 days, unless slipway agent remove takes them out.

      - alert: SlipwayAgentTakesNoSteps
        expr: max(sum by (instance) (increase(slipway_attempts_total{state="unaccepted"}[30m]))) > 3
        labels: { severity: warning }
        annotations:
          summary: An agent is connected and does not answer when it is given steps
          description: They go to other agents, or wait. The leader's log names the agent; look into its own, and restart it.

      - alert: SlipwayPoolFull
        expr: max by (pool) (slipway_agent_slots{of="used"}) / max by (pool) (slipway_agent_slots{of="total"}) > 0.95
        for: 30m
        labels: { severity: info }
        annotations:
          summary: Pool {{ $labels.pool }} has been full for half an hour
          description: More agents would shorten the queue.

      - alert: SlipwayFleetFails
        expr: max(sum by (instance) (increase(slipway_attempts_total{reason=~"infra|agent_lost|disk_full|docker_restarted|image_pull"}[10m]))) > 20
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} attempts failed within ten minutes for which no code is to blame"
          description: Slipway repeats them elsewhere. slipway events tells where they ran.
