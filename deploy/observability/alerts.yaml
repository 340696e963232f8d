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
          description: Nothing is submitted or scheduled; steps run on. Most of the coordinators must run and reach each other (slipway cluster status). If their disks are gone, see "slipway docs operate/runbooks#recover-from-permanent-loss-of-quorum".

      - alert: SlipwayMemberDown
        expr: min(up{job="slipway"}) by (instance) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Coordinator {{ $labels.instance }} does not answer
          description: The cluster stands no further loss with three coordinators. If its host is lost, see "slipway docs operate/runbooks#replace-a-coordinator".

      - alert: SlipwayMemberCutOff
        expr: slipway_raft_has_leader == 0 and on () max(slipway_raft_has_leader) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Coordinator {{ $labels.instance }} has no contact with the leader"
          description: It runs, but does not count toward the quorum. slipway doctor --coordinator on its host names the peers that it cannot reach.

      - alert: SlipwayMemberUnreachable
        expr: max(slipway_raft_unreachable_members) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Not all coordinators reach each other"
          description: The cluster tolerates fewer failures. slipway cluster status names the members that do not answer.

      - alert: SlipwayMemberDropped
        expr: max(slipway_raft_dropped_members) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} coordinators were dropped for their silence, and can rejoin"
          description: slipway cluster members lists them. Start them, or revoke them with slipway cluster remove.

      - alert: SlipwayMemberDiskLow
        expr: slipway_disk_low > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The disk of coordinator {{ $labels.instance }} is nearly full"
          description: The coordinator stops when it cannot write its log. slipway cluster status names the directory.

      - alert: SlipwayMemberDiskSlow
        expr: slipway_raft_fsync_latency_seconds > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of coordinator {{ $labels.instance }} takes {{ $value | humanizeDuration }} for an fsync"
          description: Every change waits for it while it leads. See "slipway docs operate/runbooks#repair-a-slow-disk".

      - alert: SlipwayCommitsSlow
        # If the leader's own disk is the cause, the rule above says so.
        expr: slipway_raft_commit_latency_seconds > 0.5 unless slipway_raft_fsync_latency_seconds > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The leader {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a commit"
          description: The followers' disks, the network or the leader's CPU are slow. See "slipway docs operate/runbooks#repair-a-slow-disk".

      - alert: SlipwayClockOffset
        expr: max by (role, node, name) (abs(slipway_clock_offset_seconds)) > 5
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.role }} {{ $labels.name }} differs from the cluster's by {{ $value | humanizeDuration }}"
          description: Recorded times are wrong, and TLS between nodes can fail. See "slipway docs operate/runbooks#correct-a-clock".

      - alert: SlipwayMemoryFull
        # At the limit, the gauge drops whenever a run is archived.
        expr: max_over_time(slipway_memory_full[1m]) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Coordinator {{ $labels.instance }} lacks the memory for new runs
          description: It refuses them while it leads. slipway cluster status names the limit. Cancel waiting runs, or add memory.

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
          summary: A coordinator's state diverged from the majority's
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

      - alert: SlipwayHostUnhealthy
        expr: max by (pool) (slipway_agents{state="unhealthy"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} hosts of pool {{ $labels.pool }} are unhealthy"
          description: They take no steps, and return by themselves after a repair. slipway agent ls shows the cause.

      - alert: SlipwayHostRefusing
        expr: max by (pool) (slipway_agents{state="refusing"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} hosts of pool {{ $labels.pool }} refuse steps"
          description: Usually their disks are full of files that the agent may not delete. slipway agent ls shows the cause.

      - alert: SlipwayHostDegraded
        expr: max by (pool) (slipway_agents_degraded) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} hosts of pool {{ $labels.pool }} have a fault and stay in use"
          description: Steps may fail or wait there. slipway agent ls shows the warnings.

      - alert: SlipwayScalingFails
        expr: max by (pool, group) (slipway_scaler_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.pool }}/{{ $labels.group }} cannot start or stop hosts
          description: Steps may wait, or machines may cost money. slipway pool show has the driver's error.

      - alert: SlipwayAgentTakesNoSteps
        expr: max(sum by (instance) (increase(slipway_attempts_total{state="unaccepted"}[30m]))) > 3
        labels: { severity: warning }
        annotations:
          summary: A connected agent does not respond to assignments
          description: They go to other agents, or wait. The leader's log names the agent; look into its own, and restart it.

      - alert: SlipwayPoolFull
        expr: |
          max by (pool) (slipway_agent_slots{of="used"}) / max by (pool) (slipway_agent_slots{of="usable"}) > 0.95
          unless on (pool) sum by (instance, pool) (slipway_scaler_hosts) < sum by (instance, pool) (slipway_scaler_max_hosts)
        for: 30m
        labels: { severity: info }
        annotations:
          summary: Pool {{ $labels.pool }} has been full for half an hour
          description: More agents would shorten the queue.

      - alert: SlipwayFleetFails
        expr: max(sum by (instance) (increase(slipway_attempts_total{reason=~"infra|agent_lost|disk_full|docker_restarted|image_pull"}[10m]))) > 20
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} attempts failed within ten minutes because of the infrastructure"
          description: Slipway repeats them elsewhere. slipway events tells where they ran.

  - name: slipway-storage
    rules:
      - alert: SlipwayObjectStoreDown
        expr: min by (instance) (slipway_object_store_up) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Coordinator {{ $labels.instance }} cannot reach the S3 bucket"
          description: Logs, artifacts and archived runs are unavailable. slipway cluster status shows the error.

      - alert: SlipwayBackupOverdue
        # The gauge resets when a coordinator restarts, so the rule reads its history.
        expr: time() - max(max_over_time(slipway_snapshot_saved_timestamp_seconds[2d])) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No snapshot has been saved for more than a day"
          description: Run slipway cluster snapshot save every day. See "slipway docs operate/backup".

      - alert: SlipwayScalingDriverMissing
        expr: max by (instance) (slipway_scaler_drivers_missing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Coordinator {{ $labels.instance }} lacks a scaling driver"
          description: Scaling stops while it leads. slipway cluster status names the file to copy there.

      - alert: SlipwaySecretKeyMissing
        expr: max by (instance) (slipway_secret_keys_missing) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Coordinator {{ $labels.instance }} lacks a key that encrypts secrets"
          description: No reachable coordinator has the key, or this one cannot save it. Restore secrets_key_file from its backup. See "slipway docs operate/backup".

      - alert: SlipwaySecretReleasesFail
        expr: sum(increase(slipway_secret_releases_total{result="failed"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Steps or instances are waiting for their secrets"
          description: A key is missing, or a forge does not issue clone credentials. slipway step why RUN/STEP shows the error.

  - name: slipway-forges
    rules:
      - alert: SlipwayWebhooksRefused
        expr: sum by (result) (increase(slipway_webhook_requests_total{result=~"bad_signature|unavailable"}[15m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Webhook requests fail with {{ $labels.result }}"
          description: Pushes start runs only at the next poll. For bad_signature, check the webhook secret and slipway audit ls. For unavailable, check slipway cluster status.

      - alert: SlipwayDeliveriesStuck
        expr: max by (forge) (slipway_deliveries_oldest_seconds) > 300
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A delivery from forge {{ $labels.forge }} has been unprocessed for {{ $value | humanizeDuration }}"
          description: Pushes and comments start no runs. slipway repo ls shows the error, and slipway repo deliveries the backlog.

      - alert: SlipwayReportsStuck
        expr: max by (forge) (slipway_reports_oldest_seconds) > 600
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A status for forge {{ $labels.forge }} has been unsent for {{ $value | humanizeDuration }}"
          description: Pull requests show outdated checks. slipway repo ls shows the error.

      - alert: SlipwayRepoLinksFail
        expr: max by (forge, operation) (slipway_repo_links_failing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} repositories on forge {{ $labels.forge }} fail to {{ $labels.operation }}"
          description: The forge is unavailable or rate limited, or its credentials have expired. slipway repo ls shows the error.

      - alert: SlipwayMergeQueueStuck
        expr: max by (tenant) (slipway_merge_queue_oldest_seconds) > 7200
        for: 5m
        labels: { severity: info }
        annotations:
          summary: "A pull request of tenant {{ $labels.tenant }} has been in the merge queue for {{ $value | humanizeDuration }}"
          description: The queue is long, or a test does not finish. slipway pr queue shows it.

  - name: slipway-services
    rules:
      - alert: SlipwayProductionServiceDown
        expr: max by (tenant, environment) (slipway_services{health="down"}) > 0 and on (environment) slipway_environment_info{tier="production"}
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} services of tenant {{ $labels.tenant }} in {{ $labels.environment }} have no healthy instance"
          description: slipway service ls names them, and slipway service show gives the cause.

      - alert: SlipwayServiceDegraded
        expr: max by (tenant, environment, health) (slipway_services{health=~"degraded|down"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} services of tenant {{ $labels.tenant }} in {{ $labels.environment }} are {{ $labels.health }}"
          description: Fewer instances are healthy than desired. slipway service show gives the cause.

      - alert: SlipwayVolumeBackupFailed
        expr: max by (tenant, environment, service, volume) (slipway_backup_failed) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The backup of volume {{ $labels.environment }}/{{ $labels.service }}/{{ $labels.volume }} of tenant {{ $labels.tenant }} failed"
          description: It is retried every 15 minutes. slipway volume backups gives the cause.

      - alert: SlipwayVolumeBackupOverdue
        expr: max by (tenant, environment, service, volume) (slipway_backup_overdue) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The backup of volume {{ $labels.environment }}/{{ $labels.service }}/{{ $labels.volume }} of tenant {{ $labels.tenant }} is overdue"
          description: More than an hour after its scheduled time there is no good backup. slipway volume backups lists the attempts.

      - alert: SlipwayRolloutStuck
        expr: max by (tenant, environment) (slipway_rollout_oldest_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A deployment of tenant {{ $labels.tenant }} in {{ $labels.environment }} has been rolling out for {{ $value | humanizeDuration }}"
          description: slipway service show says what it waits for, and slipway service cancel ends it.

      - alert: SlipwayProductionDeploymentFailed
        expr: max by (tenant, environment) (increase(slipway_deployments_total{outcome="failed"}[30m])) > 0 and on (environment) slipway_environment_info{tier="production"}
        labels: { severity: warning }
        annotations:
          summary: "A deployment of tenant {{ $labels.tenant }} in {{ $labels.environment }} failed"
          description: The previous release serves. slipway service history gives the reason.

      - alert: SlipwayProductionRolledBack
        expr: max by (tenant, environment) (increase(slipway_rollbacks_total[30m])) > 0 and on (environment) slipway_environment_info{tier="production"}
        labels: { severity: info }
        annotations:
          summary: "A service of tenant {{ $labels.tenant }} in {{ $labels.environment }} was rolled back"
          description: Automatic promotion is on hold until a user promotes a release. slipway pipeline ls shows the holds.

      - alert: SlipwayRollbackFailed
        expr: max by (tenant, environment) (increase(slipway_promotions_total{outcome="rollback_failed"}[1h])) > 0
        labels: { severity: critical }
        annotations:
          summary: "An automatic rollback of tenant {{ $labels.tenant }} in {{ $labels.environment }} failed"
          description: A release that failed its verification may still serve. slipway promotion ls gives the reason.

      - alert: SlipwayCertificateOrdersFail
        expr: max by (tenant, environment) (slipway_certificate_orders_failing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A certificate {{ if $labels.environment }}of tenant {{ $labels.tenant }} in {{ $labels.environment }}{{ else }}of the coordinators{{ end }} cannot be issued or renewed"
          description: slipway certificate ls gives the reason, or slipway acme show for the coordinators.

      - alert: SlipwayCertificateExpiring
        expr: max by (tenant, environment) (slipway_certificates{state="expiring"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A certificate {{ if $labels.environment }}of tenant {{ $labels.tenant }} in {{ $labels.environment }}{{ else }}of the coordinators{{ end }} expires within 14 days"
          description: slipway cluster status names it. Replace an uploaded one or tls.cert_file, or fix what keeps an automatic one from renewing.

      - alert: SlipwayCertificateExpired
        expr: min by (tenant, environment) (slipway_certificate_expiry_seconds) < 0
        labels: { severity: critical }
        annotations:
          summary: "A certificate {{ if $labels.environment }}of tenant {{ $labels.tenant }} in {{ $labels.environment }}{{ else }}of the coordinators{{ end }} has expired"
          description: Clients refuse its host names. slipway cluster status names it, or slipway doctor --coordinator if it is the API's.

      - alert: SlipwayPromotionStuck
        expr: max by (tenant, environment, state) (slipway_promotion_oldest_seconds{state=~"verifying|rolling_back"}) > 7200
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A promotion of tenant {{ $labels.tenant }} in {{ $labels.environment }} started {{ $value | humanizeDuration }} ago and is still {{ $labels.state }}"
          description: It blocks other promotions of its service. slipway promotion show names the run that it waits for.

      - alert: SlipwayPromotionWaiting
        expr: max by (tenant, environment) (slipway_promotion_oldest_seconds{state=~"waiting|queued"}) > 3 * 86400
        for: 5m
        labels: { severity: info }
        annotations:
          summary: "A promotion of tenant {{ $labels.tenant }} in {{ $labels.environment }} has waited for {{ $value | humanizeDuration }}"
          description: slipway promotion show lists the gates that are closed.

      - alert: SlipwayNotificationsFail
        expr: max by (tenant) (slipway_notifications_undelivered) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Notifications of tenant {{ $labels.tenant }} are not delivered"
          description: slipway notification ls --undelivered shows the errors, and slipway notification retry sends one again.
