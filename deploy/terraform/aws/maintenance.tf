# The leader's timers: they keep a join token for each pool in SSM, configure its scaling, and back up the cluster.
variable "renew_join_token" {
  description = "Let the leader keep a join token of the default pool in token_parameter. Set false to store your own there"
  type        = bool
  default     = true
}

locals {
  # The bucket's name is unique, so a new deployment never finds the parameters of a destroyed one.
  parameter_path = "/slipway/${aws_s3_bucket.logs.bucket}"
  parameter_arns = "arn:aws:ssm:${data.aws_region.here.region}:${data.aws_caller_identity.here.account_id}:parameter"
  # Earlier snapshots are versions of this key. The newest one never expires.
  snapshot_key = "snapshots/cluster.snapshot"
  snapshot_url = "s3://${aws_s3_bucket.logs.bucket}/${local.snapshot_key}"

  leader_arguments = "${local.parameter_path} ${coalesce(var.kms_key_arn, "alias/aws/ssm")}"
  leader_scripts = {
    for name in ["join-tokens", "backup"] : name => base64gzip(join("\n", [file("${path.module}/leader.sh"), file("${path.module}/${name}.sh")]))
  }
  install_maintenance = join("\n", [
    templatefile("${path.module}/timer.sh", {
      name = "slipway-join-tokens", script = local.leader_scripts["join-tokens"], arguments = local.leader_arguments, seconds = 60, timeout = 300
    }),
    templatefile("${path.module}/timer.sh", {
      name    = "slipway-backup", script = local.leader_scripts["backup"], arguments = "${local.leader_arguments} ${local.snapshot_url} ${var.name}"
      seconds = 3600, timeout = 1800
    }),
  ])
}

# The submodule pool adds one such parameter for each further pool.
resource "aws_ssm_parameter" "default_pool" {
  count          = var.renew_join_token ? 1 : 0
  name           = "${local.parameter_path}/pools/default"
  type           = "String"
  insecure_value = jsonencode({ token_parameter = var.token_parameter })
  tags           = local.tags
}

data "aws_iam_policy_document" "maintenance" {
  statement {
    sid       = "Read"
    actions   = ["ssm:GetParametersByPath", "ssm:GetParameter"]
    resources = ["${local.parameter_arns}${local.parameter_path}", "${local.parameter_arns}${local.parameter_path}/*"]
  }

  statement {
    sid       = "Write"
    actions   = ["ssm:PutParameter"]
    resources = [for name in ["admin-token", "tokens/*", "scaled/*", "backup/*"] : "${local.parameter_arns}${local.parameter_path}/${name}"]
  }

  statement {
    sid       = "Snapshot"
    actions   = ["s3:PutObject", "s3:AbortMultipartUpload"]
    resources = ["${aws_s3_bucket.logs.arn}/${local.snapshot_key}"]
  }

  dynamic "statement" {
    for_each = var.renew_join_token ? [var.token_parameter] : []

    content {
      sid       = "DefaultToken"
      actions   = ["ssm:GetParameters", "ssm:PutParameter"]
      resources = ["${local.parameter_arns}/${trimprefix(statement.value, "/")}"]
    }
  }

  dynamic "statement" {
    for_each = var.kms_key_arn == null ? [] : [var.kms_key_arn]

    content {
      sid       = "Key"
      actions   = ["kms:Encrypt", "kms:GenerateDataKey"]
      resources = [statement.value]
    }
  }
}

resource "aws_iam_role_policy" "maintenance" {
  name   = "slipway-maintenance"
  role   = aws_iam_role.host["coordinator"].id
  policy = data.aws_iam_policy_document.maintenance.json
}
