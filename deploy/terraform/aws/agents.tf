locals {
  # AWS refuses a group if the region lacks one of its types.
  agent_types = [for type in var.agent_types : type if contains(data.aws_ec2_instance_type_offerings.here.instance_types, type)]

  # The values for agent.sh that all pools share.
  agent_user_data = {
    docker         = local.docker_config
    retire         = local.install_retire
    ssm            = local.install_ssm
    cluster_region = data.aws_region.here.region
    bucket         = aws_s3_bucket.logs.bucket
    package        = aws_s3_object.package.key
    addresses      = join(" ", [for ip in local.coordinators : "${ip}:7071"])
  }
}

resource "aws_launch_template" "agent" {
  name_prefix            = "${var.name}-agent-"
  image_id               = coalesce(var.agent_image, local.debian[local.agent_arch])
  vpc_security_group_ids = [aws_security_group.agents.id]
  tags                   = local.tags

  iam_instance_profile {
    name = aws_iam_instance_profile.host["agent"].name
  }

  # One hop: steps in containers do not get the host's role.
  metadata_options {
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  block_device_mappings {
    device_name = "/dev/xvda"

    ebs {
      volume_type = "gp3"
      volume_size = var.agent_disk
      throughput  = 250
      encrypted   = true
    }
  }

  user_data = base64encode(templatefile("${path.module}/agent.sh", merge(local.agent_user_data, {
    package        = local.packages[local.agent_arch]
    region         = data.aws_region.here.region
    parameter      = var.token_parameter
    mirrors        = var.registry_mirrors
    balancer_cidrs = data.aws_subnet.service_load_balancer[*].cidr_block
    temporary      = true
    disk           = ""
    join_role      = ""
    join_flags     = ""
  })))

  tag_specifications {
    resource_type = "instance"
    tags          = { Name = "${var.name}-agent" }
  }

  lifecycle {
    precondition {
      condition     = length(local.agent_archs) <= 1
      error_message = "agent_types has both x86 and Arm types, and a group has one image. Add a pool for the other architecture."
    }

    precondition {
      condition     = local.agent_arch == "amd64" || var.package_arm64 != null
      error_message = "agent_types has Arm types. Set package_arm64 to the .deb of `make packages ARCH=arm64`."
    }
  }
}

resource "aws_autoscaling_group" "agents" {
  name_prefix         = "${var.name}-agents-"
  vpc_zone_identifier = var.subnet_ids
  min_size            = var.agents.min
  max_size            = var.agents.max
  capacity_rebalance  = true
  target_group_arns   = aws_lb_target_group.services[*].arn

  # AWS retries a launch that fails, as for a sold-out type or a new account's service-linked role.
  ignore_failed_scaling_activities = true

  mixed_instances_policy {
    instances_distribution {
      on_demand_base_capacity                  = var.agents.on_demand
      on_demand_percentage_above_base_capacity = 0
      spot_allocation_strategy                 = "price-capacity-optimized"
    }

    launch_template {
      launch_template_specification {
        launch_template_id = aws_launch_template.agent.id
        version            = aws_launch_template.agent.latest_version
      }

      dynamic "override" {
        for_each = local.agent_types

        content {
          instance_type = override.value
        }
      }
    }
  }

  # Agents see that their instance is to end and take no new steps; those that run
  # have this long. retire.sh completes the hook when they have finished.
  initial_lifecycle_hook {
    name                 = "drain"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_TERMINATING"
    heartbeat_timeout    = 1800
    default_result       = "CONTINUE"
  }

  lifecycle {
    # The scaling policy sets it.
    ignore_changes = [desired_capacity]

    precondition {
      condition     = length(local.agent_types) > 0
      error_message = "The region has none of agent_types. `aws ec2 describe-instance-type-offerings` lists its types."
    }
  }
}
