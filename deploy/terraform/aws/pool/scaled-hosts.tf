# Build hosts that Slipway's leader starts and stops. They get no Auto Scaling or EC2 permission:
# an agent claims an instance by its ID, so a step must not be able to list the IDs of new ones.
locals {
  scaled_count = var.scaled_hosts == null ? 0 : 1

  # Each flag is given, because `slipway pool scale` keeps the setting of an omitted one.
  scale_flags = var.scaled_hosts == null ? null : concat([
    "--asg=${aws_autoscaling_group.scaled_hosts[0].name}",
    "--aws-role=${aws_iam_role.scaler[0].arn}",
    "--aws-region=${data.aws_region.here.region}",
    "--min=${var.scaled_hosts.min}",
    "--max=${var.scaled_hosts.max}",
    "--spare=${var.scaled_hosts.spare}",
    "--idle=${var.scaled_hosts.idle_minutes}m",
    "--slots=${coalesce(var.scaled_hosts.slots, var.scaled_hosts.single_use ? 1 : 4)}",
    "--single-use=${var.scaled_hosts.single_use}",
    "--queue=${join(",", var.scaled_hosts.queues)}",
  ], local.build_arch == "arm64" ? ["--tag=arch=arm64"] : [])
}

resource "aws_autoscaling_group" "scaled_hosts" {
  count               = local.scaled_count
  name_prefix         = "${local.name}-"
  vpc_zone_identifier = var.subnet_ids
  min_size            = 0
  max_size            = var.scaled_hosts.max

  # Only the leader knows which instances are idle.
  protect_from_scale_in = true
  capacity_rebalance    = false
  suspended_processes   = ["AZRebalance"]

  # AWS retries a launch that fails, as for a sold-out type or a new account's service-linked role.
  ignore_failed_scaling_activities = true

  mixed_instances_policy {
    instances_distribution {
      on_demand_base_capacity                  = var.scaled_hosts.on_demand
      on_demand_percentage_above_base_capacity = 0
      spot_allocation_strategy                 = "price-capacity-optimized"
    }

    launch_template {
      launch_template_specification {
        launch_template_id = aws_launch_template.build_host[0].id
        version            = aws_launch_template.build_host[0].latest_version
      }

      dynamic "override" {
        for_each = local.build_types

        content {
          instance_type = override.value
        }
      }
    }
  }

  lifecycle {
    # The leader sets it.
    ignore_changes = [desired_capacity]
  }
}

resource "aws_iam_role" "scaler" {
  count       = local.scaled_count
  name_prefix = "${local.role_prefix}-asg-"
  tags        = local.tags

  # The external ID makes the role useless if it is bound to a tenant or to another pool.
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { AWS = var.cluster.coordinator_role }
      Condition = { StringEquals = { "sts:ExternalId" = "slipway:pool:${var.name}" } }
    }]
  })

  lifecycle {
    precondition {
      condition     = var.cluster.coordinator_role != null
      error_message = "scaled_hosts needs the output cluster of a main module of the same version. Apply that first."
    }
  }
}

resource "aws_iam_role_policy" "scaler" {
  count  = local.scaled_count
  name   = "slipway"
  role   = aws_iam_role.scaler[0].id
  policy = templatefile("${path.module}/scaler-policy.json", { group_arn = aws_autoscaling_group.scaled_hosts[0].arn })
}

resource "aws_iam_role_policy" "assume_scaler" {
  provider = aws.cluster
  count    = local.scaled_count
  name     = "slipway-scale-${var.name}"
  role     = basename(var.cluster.coordinator_role)

  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Resource = aws_iam_role.scaler[0].arn }]
  })
}
