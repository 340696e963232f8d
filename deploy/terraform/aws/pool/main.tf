# One Slipway pool: durable service hosts or an Auto Scaling group of build hosts, in any account
# and region. The provider aws is the pool's account, and aws.cluster the coordinators'.
terraform {
  required_version = ">= 1.7"
  required_providers {
    aws = {
      source                = "hashicorp/aws"
      version               = ">= 6.10"
      configuration_aliases = [aws.cluster]
    }
  }
}

data "aws_region" "here" {}

data "aws_subnet" "each" {
  count = length(var.subnet_ids)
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
  name = "${var.cluster.name}-${var.name}"
  tags = { Name = local.name }

  # The values for agent.sh that both kinds of hosts share.
  user_data = merge(var.cluster.user_data, {
    region         = data.aws_region.here.region
    parameter      = local.token_parameter
    join_role      = aws_iam_role.join.arn
    mirrors        = var.registry_mirrors != null ? var.registry_mirrors : var.cluster.registry_mirrors
    balancer_cidrs = data.aws_subnet.load_balancer[*].cidr_block
  })
}

module "databases" {
  count               = var.databases ? 1 : 0
  source              = "../databases"
  name                = local.name
  vpc_id              = var.vpc_id
  subnet_ids          = var.subnet_ids
  host_security_group = aws_security_group.hosts.id
}
