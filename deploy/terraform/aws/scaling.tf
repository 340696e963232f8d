# The agent group scales on the load that the leader publishes, and each agent host releases
# its instance once it has drained.
variable "agent_target_load" {
  description = "Queued and running steps, as a percentage of the agents' slots, that the group scales to. null disables scaling"
  type        = number
  default     = 80

  validation {
    condition     = try(var.agent_target_load > 0, true)
    error_message = "agent_target_load must be positive, or null."
  }
}

locals {
  install_retire = templatefile("${path.module}/timer.sh", {
    name = "slipway-retire", script = base64gzip(file("${path.module}/retire.sh")), arguments = "", seconds = 15, timeout = 60
  })
  install_publish_load = templatefile("${path.module}/timer.sh", {
    name = "slipway-publish-load", script = base64gzip(file("${path.module}/publish-load.sh")), arguments = var.name, seconds = 30, timeout = 60
  })
}

resource "aws_autoscaling_policy" "agent_load" {
  count                     = var.agent_target_load == null ? 0 : 1
  name                      = "agent-load"
  autoscaling_group_name    = aws_autoscaling_group.agents.name
  policy_type               = "TargetTrackingScaling"
  estimated_instance_warmup = 300

  target_tracking_configuration {
    target_value = var.agent_target_load

    customized_metric_specification {
      namespace   = "Slipway"
      metric_name = "AgentLoad"
      statistic   = "Average"

      metric_dimension {
        name  = "Fleet"
        value = var.name
      }
    }
  }
}

data "aws_iam_policy_document" "publish_load" {
  statement {
    actions   = ["cloudwatch:PutMetricData"]
    resources = ["*"] # metrics have no ARN

    condition {
      test     = "StringEquals"
      variable = "cloudwatch:namespace"
      values   = ["Slipway"]
    }
  }
}

resource "aws_iam_role_policy" "publish_load" {
  name   = "publish-load"
  role   = aws_iam_role.host["coordinator"].id
  policy = data.aws_iam_policy_document.publish_load.json
}

data "aws_iam_policy_document" "retire" {
  statement {
    sid       = "Find"
    actions   = ["autoscaling:DescribeAutoScalingInstances"]
    resources = ["*"] # the action supports no other
  }

  statement {
    sid       = "Release"
    actions   = ["autoscaling:CompleteLifecycleAction", "autoscaling:TerminateInstanceInAutoScalingGroup"]
    resources = [aws_autoscaling_group.agents.arn]
  }
}

resource "aws_iam_role_policy" "retire" {
  name   = "retire"
  role   = aws_iam_role.host["agent"].id
  policy = data.aws_iam_policy_document.retire.json
}
