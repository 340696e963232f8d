# The hosts admit other nodes for gossip and the service mesh, which both authenticate their peers.
locals {
  # A subnet is inside a network if its address, cut to the network's prefix length, is the network's.
  uncovered_subnets = [
    for subnet in concat(var.cluster.subnet_cidrs, data.aws_subnet.each[*].cidr_block) : subnet
    if !anytrue([
      for network in var.cluster.node_cidrs :
      cidrhost("${cidrhost(subnet, 0)}/${split("/", network)[1]}", 0) == cidrhost(network, 0)
      if tonumber(split("/", network)[1]) <= tonumber(split("/", subnet)[1])
    ])
  ]
}

resource "aws_security_group" "hosts" {
  name_prefix = "${local.name}-"
  vpc_id      = var.vpc_id
  tags        = local.tags

  lifecycle {
    create_before_destroy = true

    # A VPC that is unknown during a plan would replace the group, and cut off all hosts meanwhile.
    ignore_changes = [vpc_id]

    precondition {
      condition     = length(local.uncovered_subnets) == 0
      error_message = "Add networks that contain ${join(", ", local.uncovered_subnets)} to node_cidrs of the main module, so that the nodes can reach each other."
    }

    precondition {
      condition     = min(length(var.service_hosts), 1) + local.scaled_count + local.build_count == 1
      error_message = "Set exactly one of service_hosts, scaled_hosts and build_hosts."
    }

    precondition {
      condition     = var.load_balancer == null || !local.builds
      error_message = "load_balancer needs service_hosts."
    }

    precondition {
      condition     = var.image == null || local.builds
      error_message = "image needs scaled_hosts or build_hosts."
    }

    postcondition {
      condition     = self.vpc_id == var.vpc_id
      error_message = "The pool is in ${self.vpc_id}. To move it, add a pool in the other VPC, drain this one, and then remove it."
    }
  }
}

resource "aws_vpc_security_group_ingress_rule" "nodes" {
  for_each = merge([for cidr in var.cluster.node_cidrs : {
    "gossip tcp ${cidr}" = { cidr = cidr, protocol = "tcp", port = 7072 }
    "gossip udp ${cidr}" = { cidr = cidr, protocol = "udp", port = 7072 }
    "mesh ${cidr}"       = { cidr = cidr, protocol = "tcp", port = 7075 }
  }]...)
  security_group_id = aws_security_group.hosts.id
  description       = "Other nodes"
  cidr_ipv4         = each.value.cidr
  ip_protocol       = each.value.protocol
  from_port         = each.value.port
  to_port           = each.value.port
}

resource "aws_vpc_security_group_egress_rule" "out" {
  security_group_id = aws_security_group.hosts.id
  description       = "Coordinators, packages, images, S3"
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "-1"
}
