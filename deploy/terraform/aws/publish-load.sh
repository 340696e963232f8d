#!/bin/bash
# Runs periodically on each coordinator. The leader publishes the load of the default pool to
# CloudWatch: queued and running steps as a percentage of its usable slots. $1 is the fleet's name.
set -euo pipefail

load=$(curl -sf -m 10 http://127.0.0.1:7073/metrics | awk '
  /^slipway_raft_leader / { leader = $NF }
  /^slipway_queue_depth\{/ && /state="queued"/ && /queue="default"/ { demand += $NF }
  /^slipway_agent_slots\{/ && /pool="default"/ {
    if (/of="used"/) demand += $NF
    if (/of="total"/) total = $NF
    if (/of="usable"/) usable = $NF
  }
  END {
    slots = usable == "" ? total : usable # 0.5.0 reports only the total
    if (leader == 1) printf "%.1f", 100 * demand / (slots > 0 ? slots : 1)
  }')
if [ -n "$load" ]; then
  aws cloudwatch put-metric-data --namespace Slipway --metric-name AgentLoad --dimensions "Fleet=$1" --value "$load"
fi
