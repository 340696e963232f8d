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

locals {
  # The addresses stay when an instance is replaced, so that nobody's list of
  # coordinators gets old.
  coordinators = [for nic in aws_network_interface.coordinator : nic.private_ip]
  seeds        = join(",", [for ip in local.coordinators : "${ip}:7072"])
  tags         = { Name = var.name }
}
