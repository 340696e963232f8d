# Build hosts are temporary. The group of build_hosts scales on CPU use. That of scaled_hosts
# has the same launch template, and is in scaled-hosts.tf.
locals {
  build_count = var.build_hosts == null ? 0 : 1
  builds      = var.build_hosts != null || var.scaled_hosts != null

  # AWS refuses a group if the region lacks one of its types.
  build_types = [
    for type in try(var.build_hosts.instance_types, var.scaled_hosts.instance_types, []) : type
    if contains(data.aws_ec2_instance_type_offerings.here.instance_types, type)
  ]
}

resource "aws_launch_template" "build_host" {
  count                  = local.builds ? 1 : 0
  name_prefix            = "${local.name}-"
  image_id               = coalesce(var.image, local.debian[local.build_arch])
  vpc_security_group_ids = [aws_security_group.hosts.id]
  tags                   = local.tags

  iam_instance_profile {
    name = aws_iam_instance_profile.host.name
  }

  # One hop: steps in containers do not get the host's role.
  metadata_options {
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  # The scaling policy needs the CPU use of each minute.
  monitoring {
    enabled = var.build_hosts != null
  }

  block_device_mappings {
    device_name = "/dev/xvda"

    ebs {
      volume_type = "gp3"
      volume_size = try(var.build_hosts.disk, var.scaled_hosts.disk)
      throughput  = 250
      encrypted   = true
    }
  }

  user_data = base64encode(templatefile("${path.module}/../agent.sh", merge(local.user_data, {
    package    = local.packages[local.build_arch]
    temporary  = true
    disk       = ""
    retire     = var.build_hosts == null ? "" : local.user_data.retire
    join_flags = var.build_hosts == null ? "--tag instance_id=$instance" : join(" ", [for queue in var.build_hosts.queues : "--queue ${queue}"])
  })))

  tag_specifications {
    resource_type = "instance"
    tags          = local.tags
  }

  lifecycle {
    precondition {
      condition     = length(local.build_types) > 0
      error_message = "The region has none of instance_types. `aws ec2 describe-instance-type-offerings` lists its types."
    }

    precondition {
      condition     = length(local.build_archs) <= 1
      error_message = "instance_types has both x86 and Arm types, and a group has one image. Add a pool for the other architecture."
    }

    precondition {
      condition     = local.build_arch == "amd64" || var.cluster.package_arm64 != null
      error_message = "instance_types has Arm types. Set package_arm64 in the main module."
    }
  }
}

resource "aws_autoscaling_group" "build_hosts" {
  count               = local.build_count
  name_prefix         = "${local.name}-"
  vpc_zone_identifier = var.subnet_ids
  min_size            = var.build_hosts.min
  max_size            = var.build_hosts.max
  capacity_rebalance  = true

  # AWS retries a launch that fails, as for a sold-out type or a new account's service-linked role.
  ignore_failed_scaling_activities = true

  mixed_instances_policy {
    instances_distribution {
      on_demand_base_capacity                  = var.build_hosts.on_demand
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

  # Running steps have this long. retire.sh completes the hook when the agent has exited.
  initial_lifecycle_hook {
    name                 = "drain"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_TERMINATING"
    heartbeat_timeout    = 1800
    default_result       = "CONTINUE"
  }

  lifecycle {
    # The scaling policy sets it.
    ignore_changes = [desired_capacity]
  }
}

resource "aws_autoscaling_policy" "cpu" {
  count                     = local.build_count
  name                      = "cpu"
  autoscaling_group_name    = aws_autoscaling_group.build_hosts[0].name
  policy_type               = "TargetTrackingScaling"
  estimated_instance_warmup = 300

  target_tracking_configuration {
    target_value = var.build_hosts.target_cpu

    predefined_metric_specification {
      predefined_metric_type = "ASGAverageCPUUtilization"
    }
  }
}

data "aws_iam_policy_document" "retire" {
  count = local.build_count

  statement {
    sid       = "Find"
    actions   = ["autoscaling:DescribeAutoScalingInstances"]
    resources = ["*"] # the action supports no other
  }

  statement {
    sid       = "Release"
    actions   = ["autoscaling:CompleteLifecycleAction", "autoscaling:TerminateInstanceInAutoScalingGroup"]
    resources = [aws_autoscaling_group.build_hosts[0].arn]
  }
}

resource "aws_iam_role_policy" "retire" {
  count  = local.build_count
  name   = "retire"
  role   = aws_iam_role.host.id
  policy = data.aws_iam_policy_document.retire[0].json
}
