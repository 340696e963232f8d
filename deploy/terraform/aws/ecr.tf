# Agents pull from ECR with their instance role, through Amazon's Docker credential helper.
variable "ecr_repository_arns" {
  description = "ECR repositories that agents may pull from; wildcards are allowed in the name. null means all of this account and region"
  type        = list(string)
  default     = null

  validation {
    condition     = try(alltrue([for arn in var.ecr_repository_arns : can(regex("^arn:aws:ecr:[a-z0-9-]+:[0-9]{12}:repository/.", arn))]), true)
    error_message = "Each entry must look like arn:aws:ecr:REGION:ACCOUNT:repository/NAME."
  }
}

locals {
  ecr_repositories = var.ecr_repository_arns != null ? var.ecr_repository_arns : [
    "arn:aws:ecr:${data.aws_region.here.region}:${data.aws_caller_identity.here.account_id}:repository/*"
  ]
  ecr_registries = distinct([for arn in local.ecr_repositories : "${split(":", arn)[4]}.dkr.ecr.${split(":", arn)[3]}.amazonaws.com"])
  docker_config  = jsonencode({ credHelpers = { for registry in local.ecr_registries : registry => "ecr-login" } })
}

data "aws_iam_policy_document" "ecr" {
  statement {
    sid       = "Login"
    actions   = ["ecr:GetAuthorizationToken"]
    resources = ["*"] # the action supports no other
  }

  statement {
    sid       = "Pull"
    actions   = ["ecr:BatchCheckLayerAvailability", "ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"]
    resources = local.ecr_repositories
  }
}

resource "aws_iam_role_policy" "ecr" {
  count  = length(local.ecr_repositories) > 0 ? 1 : 0
  name   = "ecr"
  role   = aws_iam_role.host["agent"].id
  policy = data.aws_iam_policy_document.ecr.json
}
