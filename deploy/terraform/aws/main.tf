# Three coordinators in three availability zones, agents in an auto-scaling group, and
# the bucket of logs and artifacts. Nothing has a public address. README.md beside
# this file has the order of things.
terraform {
  required_version = ">= 1.7"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 6.10"
    }
  }
}

data "aws_region" "here" {}

data "aws_caller_identity" "here" {}

data "aws_subnet" "each" {
  count = 3
  id    = var.subnet_ids[count.index]
}

# The instance types that the region has.
data "aws_ec2_instance_type_offerings" "here" {}

data "aws_ami" "debian" {
  most_recent = true
  owners      = ["136693071363"] # Debian's own account

  filter {
    name   = "name"
    values = ["debian-13-amd64-*"]
  }
}

data "aws_ami" "debian_arm64" {
  count       = contains(concat(local.coordinator_archs, [local.agent_arch]), "arm64") ? 1 : 0
  most_recent = true
  owners      = ["136693071363"]

  filter {
    name   = "name"
    values = ["debian-13-arm64-*"]
  }
}

locals {
  # The families with Graviton processors have a g after their generation, such as c7g and m6gd.
  arm_type = "^(a1|[a-z]+[0-9]+g[a-z]*)[.]"

  coordinator_types = [for type in var.coordinator_types : coalesce(type, var.coordinator_type)]
  coordinator_archs = [for type in local.coordinator_types : can(regex(local.arm_type, type)) ? "arm64" : "amd64"]
  agent_archs       = distinct([for type in var.agent_types : can(regex(local.arm_type, type)) ? "arm64" : "amd64"])
  agent_arch        = try(local.agent_archs[0], "amd64")

  debian   = { amd64 = data.aws_ami.debian.id, arm64 = one(data.aws_ami.debian_arm64[*].id) }
  packages = { amd64 = aws_s3_object.package.key, arm64 = join("", aws_s3_object.package_arm64[*].key) }
}

locals {
  # The addresses stay when an instance is replaced, so that nobody's list of
  # coordinators gets old.
  coordinators = [for nic in aws_network_interface.coordinator : nic.private_ip]
  seeds        = join(",", [for ip in local.coordinators : "${ip}:7072"])
  tags         = { Name = var.name }
}
