# Unit tests of alerts.yaml, for `promtool test rules alerts_test.yaml`.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster, after a restart and with a failure outside production
    interval: 1m
    input_series:
      - { series: 'slipway_raft_has_leader{instance="a"}', values: 1x120 }
      - { series: 'slipway_object_store_up{instance="a"}', values: 1x120 }
      - { series: 'slipway_secret_keys_missing{instance="a"}', values: 0x30 1 0x89 }
      - { series: 'slipway_secret_releases_total{instance="a",result="refused"}', values: 0+1x120 }
      - { series: 'slipway_webhook_requests_total{instance="a",result="accepted"}', values: 0+9x120 }
      - { series: 'slipway_environment_info{instance="a",environment="beta",tier="staging"}', values: 1x120 }
      - { series: 'slipway_services{instance="a",tenant="t",environment="beta",health="down"}', values: 0x110 1x9 }
      - { series: 'slipway_deployments_total{instance="a",tenant="t",environment="beta",outcome="failed"}', values: 0x110 1x9 }
      - { series: 'slipway_promotion_oldest_seconds{instance="a",tenant="t",environment="beta",state="waiting"}', values: 7200+60x120 }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 2h, exp_samples: [] }

  - name: an unhealthy host fires until it returns, and a stopped agent fires nothing
    interval: 1m
    input_series:
      - { series: 'slipway_raft_has_leader{instance="a"}', values: 1x30 }
      - { series: 'slipway_agents{instance="a",pool="default",state="unhealthy"}', values: 1x10 stale }
      - { series: 'slipway_agents{instance="a",pool="default",state="stopped"}', values: 1x30 }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: [{ labels: '{alertname="SlipwayHostUnhealthy"}', value: 1 }] }
      - { expr: 'ALERTS{alertname=~"SlipwayHost.*|SlipwayAgent.*"}', eval_time: 15m, exp_samples: [] }

  - name: faults of hosts and members fire if they last, and end with the repair
    interval: 1m
    input_series:
      - { series: 'slipway_raft_has_leader{instance="a"}', values: 1x30 }
      - { series: 'slipway_raft_has_leader{instance="b"}', values: 0x20 1x9 }
      - { series: 'slipway_raft_unreachable_members{instance="a"}', values: 1x20 0x9 }
      - { series: 'slipway_raft_dropped_members{instance="a"}', values: 1x20 0x9 }
      - { series: 'slipway_disk_low{instance="a"}', values: 1x20 0x9 }
      - { series: 'slipway_memory_full{instance="a"}', values: 1x20 0x9 }
      - { series: 'slipway_agents{instance="a",pool="default",state="refusing"}', values: 1x20 stale }
      - { series: 'slipway_agents_degraded{instance="a",pool="default"}', values: 1x20 stale }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="SlipwayMemberCutOff"}', value: 1 }
          - { labels: '{alertname="SlipwayMemberUnreachable"}', value: 1 }
          - { labels: '{alertname="SlipwayMemberDropped"}', value: 1 }
          - { labels: '{alertname="SlipwayMemberDiskLow"}', value: 1 }
          - { labels: '{alertname="SlipwayMemoryFull"}', value: 1 }
          - { labels: '{alertname="SlipwayHostRefusing"}', value: 1 }
          - { labels: '{alertname="SlipwayHostDegraded"}', value: 1 }
      - { expr: ALERTS, eval_time: 22m, exp_samples: [] }

  - name: a slow disk is named, and slow commits only if the leader's disk is fast
    interval: 1m
    input_series:
      - { series: 'slipway_raft_has_leader{instance="a"}', values: 1x40 }
      - { series: 'slipway_raft_fsync_latency_seconds{instance="a"}', values: 0.4x9 0.002x30 }
      - { series: 'slipway_raft_fsync_latency_seconds{instance="b"}', values: 0.002x4 0.9 0.002x34 }
      - { series: 'slipway_raft_commit_latency_seconds{instance="a"}', values: 0.8x19 0.005x20 }
    alert_rule_test:
      - alertname: SlipwayMemberDiskSlow
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: The disk of coordinator a takes 400ms for an fsync
              description: Every change waits for it while it leads. See "slipway docs operate/runbooks#repair-a-slow-disk".
    promql_expr_test:
      - { expr: 'ALERTS{alertname="SlipwayCommitsSlow"}', eval_time: 8m, exp_samples: [] }
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 18m, exp_samples: [{ labels: '{alertname="SlipwayCommitsSlow"}', value: 1 }] }
      - { expr: ALERTS, eval_time: 21m, exp_samples: [] }

  - name: a wrong clock fires once for its node, in either direction, until it is corrected
    interval: 1m
    input_series:
      - { series: 'slipway_raft_has_leader{instance="a"}', values: 1x20 }
      - { series: 'slipway_clock_offset_seconds{instance="a",role="coordinator",node="n1",name="n1"}', values: 420x9 0x10 }
      - { series: 'slipway_clock_offset_seconds{instance="b",role="coordinator",node="n1",name="n1"}', values: 420x9 0x10 }
      - { series: 'slipway_clock_offset_seconds{instance="a",role="coordinator",node="n2",name="n2"}', values: 0.3x20 }
      - { series: 'slipway_clock_offset_seconds{instance="a",role="agent",node="g1",name="build-1"}', values: -60x9 0x10 }
    alert_rule_test:
      - alertname: SlipwayClockOffset
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, role: coordinator, node: n1, name: n1 }
            exp_annotations:
              summary: The clock of coordinator n1 differs from the cluster's by 7m 0s
              description: Recorded times are wrong, and TLS between nodes can fail. See "slipway docs operate/runbooks#correct-a-clock".
          - exp_labels: { severity: warning, role: agent, node: g1, name: build-1 }
            exp_annotations:
              summary: The clock of agent build-1 differs from the cluster's by 1m 0s
              description: Recorded times are wrong, and TLS between nodes can fail. See "slipway docs operate/runbooks#correct-a-clock".
    promql_expr_test:
      - { expr: ALERTS, eval_time: 11m, exp_samples: [] }

  - name: a pool is full when its usable slots are
    interval: 1m
    input_series:
      - { series: 'slipway_agent_slots{pool="default",of="used"}', values: 4x40 }
      - { series: 'slipway_agent_slots{pool="default",of="usable"}', values: 4x40 }
      - { series: 'slipway_agent_slots{pool="default",of="total"}', values: 12x40 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="SlipwayPoolFull",alertstate="firing"})', eval_time: 35m, exp_samples: [{ labels: "{}", value: 1 }] }

  - name: a group that cannot scale fires until a new host works
    interval: 1m
    input_series:
      - { series: 'slipway_raft_has_leader{instance="a"}', values: 1x30 }
      - { series: 'slipway_scaler_failing{instance="a",pool="default",group="default"}', values: 1x10 0x20 }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 8m, exp_samples: [{ labels: '{alertname="SlipwayScalingFails"}', value: 1 }] }
      - { expr: 'ALERTS{alertname="SlipwayScalingFails"}', eval_time: 15m, exp_samples: [] }

  - name: a backup is remembered across a restart, and then overdue
    interval: 1m
    input_series:
      - { series: 'slipway_snapshot_saved_timestamp_seconds{instance="a"}', values: 1x10 0x1700 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="SlipwayBackupOverdue"})', eval_time: 25h, exp_samples: [] }
      - { expr: 'count(ALERTS{alertname="SlipwayBackupOverdue",alertstate="firing"})', eval_time: 28h, exp_samples: [{ labels: "{}", value: 1 }] }

  - name: the backup of a volume fails, becomes overdue and then succeeds
    interval: 1m
    input_series:
      - { series: 'slipway_backup_failed{instance="a",tenant="t",environment="prod",service="s--db",volume="data"}', values: 1x90 0x30 }
      - { series: 'slipway_backup_overdue{instance="a",tenant="t",environment="prod",service="s--db",volume="data"}', values: 0x60 1x29 0x30 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname=~"SlipwayVolumeBackup.*",alertstate="firing"})', eval_time: 30m, exp_samples: [{ labels: "{}", value: 1 }] }
      - { expr: 'count(ALERTS{alertname=~"SlipwayVolumeBackup.*",alertstate="firing"})', eval_time: 80m, exp_samples: [{ labels: "{}", value: 2 }] }
      - { expr: 'count(ALERTS{alertname=~"SlipwayVolumeBackup.*"})', eval_time: 100m, exp_samples: [] }

  - name: each fault fires one alert, although two members report it
    interval: 1m
    input_series:
      - { series: 'slipway_raft_has_leader{instance="a"}', values: 1x30 }
      - { series: 'slipway_object_store_up{instance="a"}', values: 0x30 }
      - { series: 'slipway_secret_keys_missing{instance="a"}', values: 1x30 }
      - { series: 'slipway_scaler_drivers_missing{instance="a"}', values: 1x30 }
      - { series: 'slipway_secret_releases_total{instance="a",result="failed"}', values: 0+1x30 }
      - { series: 'slipway_webhook_requests_total{instance="a",result="bad_signature"}', values: 0+1x30 }
      - { series: 'slipway_deliveries_oldest_seconds{instance="a",forge="f"}', values: 0+60x30 }
      - { series: 'slipway_deliveries_oldest_seconds{instance="b",forge="f"}', values: 0+60x30 }
      - { series: 'slipway_reports_oldest_seconds{instance="a",forge="f"}', values: 0+60x30 }
      - { series: 'slipway_repo_links_failing{instance="a",forge="f",operation="read"}', values: 1x30 }
      - { series: 'slipway_merge_queue_oldest_seconds{instance="a",tenant="t"}', values: 7200+60x30 }
      - { series: 'slipway_environment_info{instance="a",environment="prod",tier="production"}', values: 1x30 }
      - { series: 'slipway_environment_info{instance="b",environment="prod",tier="production"}', values: 1x30 }
      - { series: 'slipway_services{instance="a",tenant="t",environment="prod",health="down"}', values: 1x30 }
      - { series: 'slipway_services{instance="b",tenant="t",environment="prod",health="down"}', values: 1x30 }
      - { series: 'slipway_rollout_oldest_seconds{instance="a",tenant="t",environment="prod"}', values: 3600+60x30 }
      - { series: 'slipway_certificate_orders_failing{instance="a",tenant="t",environment="prod"}', values: 1x30 }
      - { series: 'slipway_certificates{instance="a",tenant="t",environment="prod",state="expiring"}', values: 1x30 }
      - { series: 'slipway_certificate_expiry_seconds{instance="a",tenant="t",environment="prod"}', values: 600-60x30 }
      - { series: 'slipway_deployments_total{instance="a",tenant="t",environment="prod",outcome="failed"}', values: 0x20 1x9 }
      - { series: 'slipway_rollbacks_total{instance="a",tenant="t",environment="prod"}', values: 0x20 1x9 }
      - { series: 'slipway_promotions_total{instance="a",tenant="t",environment="prod",outcome="rollback_failed"}', values: 0x20 1x9 }
      - { series: 'slipway_promotion_oldest_seconds{instance="a",tenant="t",environment="prod",state="verifying"}', values: 7200+60x30 }
      - { series: 'slipway_promotion_oldest_seconds{instance="a",tenant="t",environment="prod",state="waiting"}', values: 259200+60x30 }
      - { series: 'slipway_notifications_undelivered{instance="a",tenant="t",state="failed"}', values: 1x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="SlipwayObjectStoreDown"}', value: 1 }
          - { labels: '{alertname="SlipwaySecretKeyMissing"}', value: 1 }
          - { labels: '{alertname="SlipwayScalingDriverMissing"}', value: 1 }
          - { labels: '{alertname="SlipwaySecretReleasesFail"}', value: 1 }
          - { labels: '{alertname="SlipwayWebhooksRefused"}', value: 1 }
          - { labels: '{alertname="SlipwayDeliveriesStuck"}', value: 1 }
          - { labels: '{alertname="SlipwayReportsStuck"}', value: 1 }
          - { labels: '{alertname="SlipwayRepoLinksFail"}', value: 1 }
          - { labels: '{alertname="SlipwayMergeQueueStuck"}', value: 1 }
          - { labels: '{alertname="SlipwayProductionServiceDown"}', value: 1 }
          - { labels: '{alertname="SlipwayServiceDegraded"}', value: 1 }
          - { labels: '{alertname="SlipwayRolloutStuck"}', value: 1 }
          - { labels: '{alertname="SlipwayProductionDeploymentFailed"}', value: 1 }
          - { labels: '{alertname="SlipwayProductionRolledBack"}', value: 1 }
          - { labels: '{alertname="SlipwayRollbackFailed"}', value: 1 }
          - { labels: '{alertname="SlipwayCertificateOrdersFail"}', value: 1 }
          - { labels: '{alertname="SlipwayCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="SlipwayCertificateExpired"}', value: 1 }
          - { labels: '{alertname="SlipwayPromotionStuck"}', value: 1 }
          - { labels: '{alertname="SlipwayPromotionWaiting"}', value: 1 }
          - { labels: '{alertname="SlipwayNotificationsFail"}', value: 1 }
