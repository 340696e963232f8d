# Who reaches whom. Steps of tenants run on agents, so agents get to the node ports
# and the API of coordinators and to nothing else here.
resource "aws_security_group" "coordinators" {
  name_prefix = "${var.name}-coordinators-"
  vpc_id      = var.vpc_id
  tags        = local.tags

  lifecycle {
    create_before_destroy = true

    # While the group's rules are replaced, the coordinators cannot reach each other.
    ignore_changes = [vpc_id]

    postcondition {
      condition     = self.vpc_id == var.vpc_id
      error_message = "vpc_id must remain ${self.vpc_id}. To move the cluster, create another one and restore a snapshot into it."
    }
  }
}

resource "aws_security_group" "agents" {
  name_prefix = "${var.name}-agents-"
  vpc_id      = var.vpc_id
  tags        = local.tags

  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_vpc_security_group_ingress_rule" "api" {
  for_each          = toset(var.client_cidrs)
  security_group_id = aws_security_group.coordinators.id
  description       = "The API, for people and tools"
  cidr_ipv4         = strcontains(each.value, ":") ? null : each.value
  cidr_ipv6         = strcontains(each.value, ":") ? each.value : null
  ip_protocol       = "tcp"
  from_port         = 7070
  to_port           = 7070
}

resource "aws_vpc_security_group_ingress_rule" "ssh" {
  for_each          = toset(try(var.ssh.cidrs, []))
  security_group_id = aws_security_group.coordinators.id
  description       = "SSH, for operators"
  cidr_ipv4         = strcontains(each.value, ":") ? null : each.value
  cidr_ipv6         = strcontains(each.value, ":") ? each.value : null
  ip_protocol       = "tcp"
  from_port         = 22
  to_port           = 22
}

resource "aws_vpc_security_group_ingress_rule" "nodes" {
  for_each                     = { coordinators = aws_security_group.coordinators.id, agents = aws_security_group.agents.id }
  security_group_id            = aws_security_group.coordinators.id
  referenced_security_group_id = each.value
  description                  = "The API, node port and gossip, for ${each.key}"
  ip_protocol                  = "tcp"
  from_port                    = 7070
  to_port                      = 7072
}

resource "aws_vpc_security_group_ingress_rule" "gossip" {
  for_each                     = { coordinators = aws_security_group.coordinators.id, agents = aws_security_group.agents.id }
  security_group_id            = aws_security_group.coordinators.id
  referenced_security_group_id = each.value
  description                  = "Gossip, for ${each.key}"
  ip_protocol                  = "udp"
  from_port                    = 7072
  to_port                      = 7072
}

# Gossip answers come to agents, too: each of them, over both protocols.
resource "aws_vpc_security_group_ingress_rule" "agent_gossip" {
  for_each = {
    for pair in setproduct(["tcp", "udp"], ["coordinators", "agents"]) : join("-", pair) => {
      protocol = pair[0]
      from     = pair[1] == "agents" ? aws_security_group.agents.id : aws_security_group.coordinators.id
    }
  }
  security_group_id            = aws_security_group.agents.id
  referenced_security_group_id = each.value.from
  description                  = "Gossip"
  ip_protocol                  = each.value.protocol
  from_port                    = 7072
  to_port                      = 7072
}

resource "aws_vpc_security_group_egress_rule" "out" {
  for_each          = { coordinators = aws_security_group.coordinators.id, agents = aws_security_group.agents.id }
  security_group_id = each.value
  description       = "Packages, images, S3"
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "-1"
}
