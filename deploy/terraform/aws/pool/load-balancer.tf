# Any host's proxy routes a request by its host name, so deployments change nothing here.
locals {
  tls            = var.load_balancer == null ? "none" : var.load_balancer.tls
  balancer_count = local.tls == "none" ? 0 : 1
  acm            = local.tls == "acm"

  own_subnets      = var.load_balancer == null ? false : var.load_balancer.subnet_ids != null
  balancer_subnets = local.own_subnets ? var.load_balancer.subnet_ids : var.subnet_ids

  # The proxy's ports that receive traffic, by name.
  proxy_ports = { none = {}, acm = { http = 7080 }, auto = { http = 7080, https = 7443 } }[local.tls]
}

# The proxies trust forwarding headers from these subnets. A network load balancer sets none.
data "aws_subnet" "load_balancer" {
  count = local.acm ? length(local.balancer_subnets) : 0
  id    = local.balancer_subnets[count.index]
}

resource "aws_security_group" "load_balancer" {
  count       = local.balancer_count
  name_prefix = "${local.name}-lb-"
  vpc_id      = var.vpc_id
  tags        = local.tags

  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_vpc_security_group_ingress_rule" "clients" {
  for_each = {
    for pair in setproduct(var.load_balancer == null ? [] : var.load_balancer.client_cidrs, [80, 443]) :
    "${pair[0]} ${pair[1]}" => { cidr = pair[0], port = pair[1] }
  }
  security_group_id = aws_security_group.load_balancer[0].id
  description       = "Clients"
  cidr_ipv4         = strcontains(each.value.cidr, ":") ? null : each.value.cidr
  cidr_ipv6         = strcontains(each.value.cidr, ":") ? each.value.cidr : null
  ip_protocol       = "tcp"
  from_port         = each.value.port
  to_port           = each.value.port
}

resource "aws_vpc_security_group_egress_rule" "to_hosts" {
  for_each                     = local.proxy_ports
  security_group_id            = aws_security_group.load_balancer[0].id
  referenced_security_group_id = aws_security_group.hosts.id
  description                  = "Targets"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}

resource "aws_vpc_security_group_ingress_rule" "from_load_balancer" {
  for_each                     = local.proxy_ports
  security_group_id            = aws_security_group.hosts.id
  referenced_security_group_id = aws_security_group.load_balancer[0].id
  description                  = "Load balancer"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}

# The resources below are keyed by the kind of TLS, so that a change of kind creates new ones.
locals {
  balancers = toset(local.tls == "none" ? [] : [local.tls])
  targets   = { for name, port in local.proxy_ports : "${local.tls} ${name}" => port }
}

resource "aws_lb" "services" {
  for_each           = local.balancers
  name_prefix        = "svc-"
  load_balancer_type = local.acm ? "application" : "network"
  internal           = var.load_balancer.internal
  subnets            = local.balancer_subnets
  security_groups    = [aws_security_group.load_balancer[0].id]
  tags               = local.tags

  enable_cross_zone_load_balancing = true
  idle_timeout                     = local.acm ? 300 : null # below the proxy's, so that the load balancer closes first
  drop_invalid_header_fields       = local.acm ? var.load_balancer.underscore_headers != true : null
}

resource "aws_lb_target_group" "services" {
  for_each             = local.targets
  name_prefix          = "svc-"
  vpc_id               = var.vpc_id
  protocol             = local.acm ? "HTTP" : "TCP"
  port                 = each.value
  deregistration_delay = 30
  tags                 = local.tags

  # With client addresses preserved, a host's connection through an internal load balancer to itself times out.
  preserve_client_ip = local.acm ? null : !var.load_balancer.internal

  health_check {
    protocol            = "HTTP"
    port                = 7080
    path                = "/.slipway/health"
    interval            = 5
    timeout             = 3
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_target_group_attachment" "services" {
  for_each = {
    for pair in setproduct(keys(local.targets), keys(var.service_hosts)) : join(" ", pair) => { group = pair[0], host = pair[1] }
  }
  target_group_arn = aws_lb_target_group.services[each.value.group].arn
  target_id        = aws_instance.service_host[each.value.host].id
}

resource "aws_lb_listener" "passthrough" {
  for_each          = local.tls == "auto" ? { http = 80, https = 443 } : {}
  load_balancer_arn = aws_lb.services["auto"].arn
  protocol          = "TCP"
  port              = each.value

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.services["auto ${each.key}"].arn
  }
}

resource "aws_lb_listener" "https" {
  count             = local.acm ? 1 : 0
  load_balancer_arn = aws_lb.services["acm"].arn
  protocol          = "HTTPS"
  port              = 443
  certificate_arn   = var.load_balancer.certificate_arns[0]
  ssl_policy        = "ELBSecurityPolicy-TLS13-1-2-2021-06"

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.services["acm http"].arn
  }
}

resource "aws_lb_listener_certificate" "further" {
  count           = local.acm ? length(var.load_balancer.certificate_arns) - 1 : 0
  listener_arn    = aws_lb_listener.https[0].arn
  certificate_arn = var.load_balancer.certificate_arns[count.index + 1]
}

resource "aws_lb_listener" "redirect" {
  count             = local.acm ? 1 : 0
  load_balancer_arn = aws_lb.services["acm"].arn
  protocol          = "HTTP"
  port              = 80

  default_action {
    type = "redirect"

    redirect {
      protocol    = "HTTPS"
      port        = "443"
      status_code = "HTTP_301"
    }
  }
}
