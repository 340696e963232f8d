# What hosted services need: traffic between the agents' proxies, buckets and roles.
resource "aws_vpc_security_group_ingress_rule" "mesh" {
  security_group_id            = aws_security_group.agents.id
  referenced_security_group_id = aws_security_group.agents.id
  description                  = "Service proxies, over mutual TLS"
  ip_protocol                  = "tcp"
  from_port                    = 7075
  to_port                      = 7075
}

locals {
  service_buckets = "arn:aws:s3:::slipway-svc-*"
}

data "aws_iam_policy_document" "assume_by_coordinators" {
  statement {
    actions = ["sts:AssumeRole"]

    principals {
      type        = "AWS"
      identifiers = [aws_iam_role.host["coordinator"].arn]
    }
  }
}

# Coordinators assume this role for a service, with a session policy that names the service's buckets.
resource "aws_iam_role" "buckets" {
  name_prefix        = "${var.name}-buckets-"
  assume_role_policy = data.aws_iam_policy_document.assume_by_coordinators.json
  tags               = local.tags
}

data "aws_iam_policy_document" "buckets" {
  statement {
    actions = [
      "s3:ListBucket", "s3:ListBucketMultipartUploads", "s3:GetBucketLocation", "s3:GetObject", "s3:PutObject", "s3:DeleteObject",
      "s3:GetObjectTagging", "s3:PutObjectTagging", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts",
    ]
    resources = [local.service_buckets, "${local.service_buckets}/*"]

    condition {
      test     = "StringEquals"
      variable = "s3:ResourceAccount"
      values   = [data.aws_caller_identity.here.account_id]
    }
  }
}

resource "aws_iam_role_policy" "buckets" {
  name   = "slipway"
  role   = aws_iam_role.buckets.id
  policy = data.aws_iam_policy_document.buckets.json
}

data "aws_iam_policy_document" "hosting" {
  statement {
    sid       = "CreateBuckets"
    actions   = ["s3:CreateBucket"]
    resources = [local.service_buckets]
  }

  statement {
    sid       = "AssumeRoles"
    actions   = ["sts:AssumeRole"]
    resources = concat([aws_iam_role.buckets.arn, aws_iam_role.agent_sts.arn], var.service_role_arns)
  }
}

resource "aws_iam_role_policy" "hosting" {
  name   = "slipway-hosting"
  role   = aws_iam_role.host["coordinator"].id
  policy = data.aws_iam_policy_document.hosting.json
}
