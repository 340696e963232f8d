# Both load balancers are optional. Point DNS names at their outputs.
locals {
  load_balancers = { for name, lb in { api = var.api_load_balancer, services = var.service_load_balancer } : name => lb if lb != null }
  api_count      = var.api_load_balancer == null ? 0 : 1
  services_count = var.service_load_balancer == null ? 0 : 1
  tls_policy     = "ELBSecurityPolicy-TLS13-1-2-2021-06"

  load_balancer_targets = {
    api      = { group = aws_security_group.coordinators.id, port = 7070 }
    services = { group = aws_security_group.agents.id, port = 7080 }
  }
}

resource "aws_security_group" "load_balancer" {
  for_each    = local.load_balancers
  name_prefix = "${var.name}-${each.key}-lb-"
  vpc_id      = var.vpc_id
  tags        = local.tags

  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_vpc_security_group_ingress_rule" "load_balancer" {
  for_each = merge([for name, lb in local.load_balancers : {
    for pair in setproduct(lb.client_cidrs, name == "api" ? [443] : [80, 443]) :
    "${name} ${pair[0]} ${pair[1]}" => { name = name, cidr = pair[0], port = pair[1] }
  }]...)
  security_group_id = aws_security_group.load_balancer[each.value.name].id
  description       = "Clients"
  cidr_ipv4         = strcontains(each.value.cidr, ":") ? null : each.value.cidr
  cidr_ipv6         = strcontains(each.value.cidr, ":") ? each.value.cidr : null
  ip_protocol       = "tcp"
  from_port         = each.value.port
  to_port           = each.value.port
}

resource "aws_vpc_security_group_egress_rule" "load_balancer" {
  for_each                     = local.load_balancers
  security_group_id            = aws_security_group.load_balancer[each.key].id
  referenced_security_group_id = local.load_balancer_targets[each.key].group
  description                  = "Targets"
  ip_protocol                  = "tcp"
  from_port                    = local.load_balancer_targets[each.key].port
  to_port                      = local.load_balancer_targets[each.key].port
}

resource "aws_vpc_security_group_ingress_rule" "from_load_balancer" {
  for_each                     = local.load_balancers
  security_group_id            = local.load_balancer_targets[each.key].group
  referenced_security_group_id = aws_security_group.load_balancer[each.key].id
  description                  = "Load balancer"
  ip_protocol                  = "tcp"
  from_port                    = local.load_balancer_targets[each.key].port
  to_port                      = local.load_balancer_targets[each.key].port
}

# The API gets a network load balancer, which passes streams through unchanged and
# keeps the client addresses that the audit log records.
resource "aws_lb" "api" {
  count                            = local.api_count
  name_prefix                      = "api-"
  load_balancer_type               = "network"
  internal                         = var.api_load_balancer.internal
  subnets                          = coalesce(var.api_load_balancer.subnet_ids, var.subnet_ids)
  security_groups                  = [aws_security_group.load_balancer["api"].id]
  enable_cross_zone_load_balancing = true
  tags                             = local.tags
}

resource "aws_lb_target_group" "api" {
  count       = local.api_count
  name_prefix = "api-"
  vpc_id      = var.vpc_id
  protocol    = "TLS"
  port        = 7070
  tags        = local.tags

  health_check {
    protocol            = "HTTPS"
    path                = "/readyz"
    interval            = 10
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_target_group_attachment" "api" {
  count            = 3 * local.api_count
  target_group_arn = aws_lb_target_group.api[0].arn
  target_id        = aws_instance.coordinator[count.index].id
}

resource "aws_lb_listener" "api" {
  count             = local.api_count
  load_balancer_arn = aws_lb.api[0].arn
  protocol          = "TLS"
  port              = 443
  certificate_arn   = var.api_load_balancer.certificate_arn
  ssl_policy        = local.tls_policy
  alpn_policy       = "HTTP2Preferred"

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.api[0].arn
  }
}

# Services get an application load balancer in front of all agents. Any agent's proxy
# routes a request by its host name, so deployments change nothing here.
data "aws_subnet" "service_load_balancer" {
  count = var.service_load_balancer == null ? 0 : length(coalesce(var.service_load_balancer.subnet_ids, var.subnet_ids))
  id    = coalesce(var.service_load_balancer.subnet_ids, var.subnet_ids)[count.index]
}

resource "aws_lb" "services" {
  count                      = local.services_count
  name_prefix                = "svc-"
  load_balancer_type         = "application"
  internal                   = var.service_load_balancer.internal
  subnets                    = data.aws_subnet.service_load_balancer[*].id
  security_groups            = [aws_security_group.load_balancer["services"].id]
  idle_timeout               = 300 # below the proxy's, so that the load balancer closes first
  drop_invalid_header_fields = !var.service_load_balancer.underscore_headers
  tags                       = local.tags
}

resource "aws_lb_target_group" "services" {
  count                = local.services_count
  name_prefix          = "svc-"
  vpc_id               = var.vpc_id
  protocol             = "HTTP"
  port                 = 7080
  deregistration_delay = 30
  tags                 = local.tags

  health_check {
    path                = "/.slipway/health"
    interval            = 5
    timeout             = 3
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_listener" "services" {
  count             = local.services_count
  load_balancer_arn = aws_lb.services[0].arn
  protocol          = "HTTPS"
  port              = 443
  certificate_arn   = var.service_load_balancer.certificate_arn
  ssl_policy        = local.tls_policy

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.services[0].arn
  }
}

resource "aws_lb_listener" "services_redirect" {
  count             = local.services_count
  load_balancer_arn = aws_lb.services[0].arn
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
