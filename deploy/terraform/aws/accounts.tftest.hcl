# The roles for environments and registries. TestE2EAWSAccounts evaluates these policies against real calls.
mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_resource "aws_s3_bucket" {
    defaults = { region = "eu-north-1" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-north-1" }
  }
  mock_data "aws_caller_identity" {
    defaults = { account_id = "210987654321" }
  }
}

run "account_role" {
  module {
    source = "./account"
  }
  variables {
    coordinator_role_arn = "arn:aws:iam::123456789012:role/coordinator"
    environments         = ["prod"]
    resource_types       = true
  }
  assert {
    condition = jsondecode(aws_iam_role.environment.assume_role_policy).Statement == [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { AWS = "arn:aws:iam::123456789012:role/coordinator" }
      Condition = { StringEquals = { "sts:ExternalId" = ["slipway:environment:prod"] } }
    }]
    error_message = "The role does not trust exactly the coordinators, for this environment."
  }
  assert {
    condition = alltrue([for action in ["iam:CreateServiceLinkedRole", "kms:CreateGrant", "ec2:DescribeSubnets", "ec2:DescribeVpcs"] :
    contains(flatten(jsondecode(aws_iam_role_policy.stacks[0].policy).Statement[*].Action), action)])
    error_message = "The role lacks an action that rds-postgres needs."
  }
  assert {
    condition = flatten([for statement in jsondecode(aws_iam_role_policy.buckets.policy).Statement :
    statement.Resource if contains(statement.Action, "s3:DeleteBucket")]) == ["arn:aws:s3:::slipway-svc-doctor-*"]
    error_message = "The role can delete the bucket of a service."
  }
}

run "account_role_needs_an_environment" {
  command = plan
  module {
    source = "./account"
  }
  variables {
    coordinator_role_arn = "arn:aws:iam::123456789012:role/coordinator"
    environments         = []
  }
  expect_failures = [var.environments]
}

run "coordinators_assume_listed_roles" {
  plan_options {
    target = [aws_iam_role_policy.environments, aws_iam_role_policy.registry, aws_iam_role_policy.assume_registry]
  }
  variables {
    vpc_id       = "vpc-1"
    subnet_ids   = ["subnet-a", "subnet-b", "subnet-c"]
    client_cidrs = ["10.0.0.0/8"]
    ssh          = { key_name = "ops", cidrs = ["10.1.0.0/16"] }
    package      = "README.md" # any file

    environment_roles = ["arn:aws:iam::210987654321:role/slipway-environment"]
    registry_roles    = { shop = { pull = ["arn:aws:ecr:eu-north-1:123456789012:repository/base/*"] } }
  }
  assert {
    condition     = jsondecode(aws_iam_role_policy.environments[0].policy).Statement[0].Resource == ["arn:aws:iam::210987654321:role/slipway-environment"]
    error_message = "The coordinators may not assume exactly the listed roles."
  }
  assert {
    condition     = jsondecode(aws_iam_role.registry["shop"].assume_role_policy).Statement[0].Condition.StringEquals["sts:ExternalId"] == "slipway:registry:shop"
    error_message = "Another tenant's credential could name the registry role."
  }
  assert {
    condition     = !strcontains(aws_iam_role_policy.registry["shop"].policy, "ecr:PutImage")
    error_message = "A role without push repositories can push."
  }
}
