# With var.resource_types, services can request the shipped types sqs, dynamodb and rds-postgres.
# CloudFormation names a resource after its stack, and stacks are named slipway-svc-*.
locals {
  stacks        = var.resource_types ? 1 : 0
  here          = "${data.aws_region.here.region}:${data.aws_caller_identity.here.account_id}"
  stack_data    = ["arn:aws:sqs:${local.here}:slipway-svc-*", "arn:aws:dynamodb:${local.here}:table/slipway-svc-*"]
  stack_secrets = "arn:aws:secretsmanager:${local.here}:secret:rds!db-*"
}

data "aws_iam_policy_document" "assume_by_cloudformation" {
  statement {
    actions = ["sts:AssumeRole"]

    principals {
      type        = "Service"
      identifiers = ["cloudformation.amazonaws.com"]
    }
  }
}

resource "aws_iam_role" "stacks" {
  count              = local.stacks
  name_prefix        = "${var.name}-stacks-"
  assume_role_policy = data.aws_iam_policy_document.assume_by_cloudformation.json
  tags               = local.tags
}

data "aws_iam_policy_document" "stacks" {
  statement {
    actions   = ["sqs:*", "dynamodb:*", "rds:*"]
    resources = concat(local.stack_data, [for kind in ["db", "snapshot"] : "arn:aws:rds:${local.here}:${kind}:slipway-svc-*"])
  }

  statement {
    actions   = ["rds:CreateDBInstance", "rds:ModifyDBInstance"]
    resources = [for kind in ["subgrp", "pg", "og"] : "arn:aws:rds:${local.here}:${kind}:*"]
  }

  statement {
    actions   = ["secretsmanager:CreateSecret", "secretsmanager:TagResource"]
    resources = [local.stack_secrets]
  }

  statement {
    actions   = ["rds:Describe*", "ec2:DescribeSecurityGroups", "kms:DescribeKey"]
    resources = ["*"]
  }
}

resource "aws_iam_role_policy" "stacks" {
  count  = local.stacks
  name   = "slipway"
  role   = aws_iam_role.stacks[0].id
  policy = data.aws_iam_policy_document.stacks.json
}

data "aws_iam_policy_document" "manage_stacks" {
  count = local.stacks

  statement {
    actions = [for action in ["CreateStack", "UpdateStack", "DeleteStack", "SetStackPolicy", "TagResource", "DescribeStacks", "DescribeStackEvents"] :
    "cloudformation:${action}"]
    resources = ["arn:aws:cloudformation:${local.here}:stack/slipway-svc-*"]
  }

  statement {
    actions   = ["cloudformation:ValidateTemplate"]
    resources = ["*"]
  }

  statement {
    actions   = ["iam:PassRole"]
    resources = [aws_iam_role.stacks[0].arn]
  }
}

resource "aws_iam_role_policy" "manage_stacks" {
  count  = local.stacks
  name   = "slipway-stacks"
  role   = aws_iam_role.host["coordinator"].id
  policy = data.aws_iam_policy_document.manage_stacks[0].json
}

# The most that a service can get. Each session is narrowed to its templates' policies.
data "aws_iam_policy_document" "use_stacks" {
  statement {
    actions   = ["sqs:*", "dynamodb:*"]
    resources = local.stack_data
  }

  statement {
    actions   = ["secretsmanager:GetSecretValue"]
    resources = [local.stack_secrets]
  }
}

resource "aws_iam_role_policy" "use_stacks" {
  count  = local.stacks
  name   = "slipway-stacks"
  role   = aws_iam_role.buckets.id
  policy = data.aws_iam_policy_document.use_stacks.json
}
