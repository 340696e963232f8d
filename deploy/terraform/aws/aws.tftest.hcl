# What `terraform test` looks at, without an account: AWS is played by Terraform.
mock_provider "aws" {
  mock_data "aws_ec2_instance_type_offerings" {
    defaults = { instance_types = ["c5a.2xlarge", "c6i.2xlarge", "c7g.2xlarge"] }
  }
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_resource "aws_s3_bucket" {
    defaults = { region = "eu-north-1" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-north-1" }
  }
  mock_data "aws_subnet" {
    defaults = { cidr_block = "10.9.0.0/24" }
  }
  mock_resource "aws_lb" {
    defaults = { arn = "arn:aws:elasticloadbalancing:eu-north-1:123456789012:loadbalancer/app/lb/1" }
  }
  mock_resource "aws_lb_target_group" {
    defaults = { arn = "arn:aws:elasticloadbalancing:eu-north-1:123456789012:targetgroup/targets/1" }
  }
  mock_resource "aws_launch_template" {
    defaults = { id = "lt-0123456789abcdef0", latest_version = 1 }
  }
}

override_data {
  target = data.aws_subnet.each[0]
  values = { availability_zone = "eu-north-1a" }
}

override_data {
  target = data.aws_subnet.each[1]
  values = { availability_zone = "eu-north-1b" }
}

override_data {
  target = data.aws_subnet.each[2]
  values = { availability_zone = "eu-north-1c" }
}

variables {
  vpc_id       = "vpc-1"
  subnet_ids   = ["subnet-a", "subnet-b", "subnet-c"]
  client_cidrs = ["10.0.0.0/8"]
  ssh          = { key_name = "ops", cidrs = ["10.1.0.0/16"] }
  package      = "README.md" # any file
}

# This runs first, because coordinators keep the user data with which they were created.
run "load_balancers_and_agent_sts" {
  variables {
    resource_types = true

    agent_sts = true
    api_load_balancer = {
      domain       = "ci.example.com", certificate_arn = "arn:aws:acm:eu-north-1:123456789012:certificate/api"
      client_cidrs = ["10.0.0.0/8"]
    }
    service_load_balancer = {
      certificate_arn = "arn:aws:acm:eu-north-1:123456789012:certificate/services"
      client_cidrs    = ["0.0.0.0/0"], internal = false, subnet_ids = ["public-a", "public-b"]
    }
  }
  assert {
    condition     = alltrue([for host in aws_instance.coordinator : strcontains(host.user_data, "  stack_role: ${output.stack_role}\n")])
    error_message = "A coordinator does not know the role for stacks."
  }
  assert {
    condition     = aws_lb.api[0].internal && !aws_lb.services[0].internal && length(aws_lb_target_group_attachment.api) == 3
    error_message = "The load balancers are not as configured."
  }
  assert {
    condition     = toset(keys(aws_vpc_security_group_ingress_rule.load_balancer)) == toset(["api 10.0.0.0/8 443", "services 0.0.0.0/0 80", "services 0.0.0.0/0 443"])
    error_message = "A load balancer is open to the wrong clients."
  }
  assert {
    condition     = aws_autoscaling_group.agents.target_group_arns == toset([aws_lb_target_group.services[0].arn])
    error_message = "The agents are not targets of the services' load balancer."
  }
  assert {
    condition     = strcontains(base64decode(aws_launch_template.agent.user_data), "trusted_proxies: [10.9.0.0/24, 10.9.0.0/24]")
    error_message = "The proxies do not trust the load balancer's subnets."
  }
  assert {
    condition     = strcontains(base64decode(aws_launch_template.agent.user_data), "trusted_headers: [X-Forwarded-For, X-Forwarded-Proto, X-Forwarded-Port] }")
    error_message = "The proxies trust headers that the load balancer does not set."
  }
  assert {
    condition     = alltrue([for host in aws_instance.coordinator : strcontains(host.user_data, "public_url: \"https://ci.example.com\"\n")])
    error_message = "A coordinator does not know the public URL."
  }
  assert {
    condition     = alltrue([for host in aws_instance.coordinator : strcontains(host.user_data, "\n  agent_sts: true\n  agent_role: ${output.agent_role}\nYAML\n")])
    error_message = "A coordinator does not issue credentials to agents."
  }
  assert {
    condition     = length(data.aws_iam_policy_document.host["agent"].source_policy_documents) == 0
    error_message = "With agent_sts, the instance role still reaches logs and artifacts."
  }
}

run "three_zones" {
  assert {
    condition     = length(distinct([for volume in aws_ebs_volume.coordinator : volume.availability_zone])) == 3
    error_message = "The coordinators do not stand in three zones."
  }
  assert {
    condition = alltrue([for i, host in aws_instance.coordinator :
      strcontains(host.user_data, "zone: ${aws_ebs_volume.coordinator[i].availability_zone}\n") &&
    alltrue([for nic in aws_network_interface.coordinator : strcontains(host.user_data, "${nic.private_ip}:7072")])])
    error_message = "A coordinator does not know its zone, or all members."
  }
}

run "nothing_public" {
  assert {
    condition     = alltrue([for rule in aws_vpc_security_group_ingress_rule.api : rule.cidr_ipv4 == "10.0.0.0/8"])
    error_message = "Others than the clients reach the API."
  }
  assert {
    condition     = output.url == join(",", [for nic in aws_network_interface.coordinator : "https://${nic.private_ip}:7070"])
    error_message = "The URL is not that of all coordinators."
  }
}

# The audit, the snapshots and the mark of the cluster lie beside the tenants' folders.
run "least_privilege" {
  assert {
    condition = toset(flatten([for s in data.aws_iam_policy_document.agent_bucket.statement : s.resources if s.sid != "List"])) == toset([
      for keys in ["t/*/r/*/*/*", "t/*/cache/*", "t/*/src/*", "t/*/doctor/*", "doctor/*"] : "${aws_s3_bucket.logs.arn}/fleet/??????????????????????????/${keys}"
    ])
    error_message = "Agents get to more of the bucket than the runs' objects."
  }
  assert {
    condition     = toset(flatten([for s in data.aws_iam_policy_document.agent_bucket.statement : one(s.condition).values if s.sid == "List"])) == toset(["fleet/??????????????????????????/t/*/r/*/*/*", "fleet/??????????????????????????/t/*/cache/*"])
    error_message = "Agents can list more than attempts and caches."
  }
  assert {
    condition     = length(data.aws_iam_policy_document.host["agent"].source_policy_documents) == 1
    error_message = "Without agent_sts, the instance role cannot upload logs."
  }
  assert {
    condition     = !anytrue([for s in data.aws_iam_policy_document.host["agent"].statement : anytrue([for r in s.resources : strcontains(r, "slipway/secret")])])
    error_message = "Agents can read the cluster's secret."
  }
}

run "agents_scale_retire_and_pull" {
  variables {
    ecr_repository_arns = ["arn:aws:ecr:eu-west-1:111122223333:repository/ci/*"]
  }
  assert {
    condition     = aws_autoscaling_policy.agent_load[0].target_tracking_configuration[0].target_value == 80 && strcontains(aws_instance.coordinator[0].user_data, "slipway-publish-load slipway")
    error_message = "The group does not scale on the published load."
  }
  assert {
    condition     = strcontains(base64decode(aws_launch_template.agent.user_data), "enable --now slipway-retire.timer")
    error_message = "Agent hosts do not release their instances."
  }
  assert {
    condition     = strcontains(base64decode(aws_launch_template.agent.user_data), "\"111122223333.dkr.ecr.eu-west-1.amazonaws.com\":\"ecr-login\"") && length(aws_iam_role_policy.ecr) == 1
    error_message = "Agents cannot pull from ECR."
  }
}

run "scaling_and_ecr_are_optional" {
  variables {
    agent_target_load   = null
    ecr_repository_arns = []
  }
  assert {
    condition     = length(aws_autoscaling_policy.agent_load) == 0 && length(aws_iam_role_policy.ecr) == 0
    error_message = "A disabled policy exists."
  }
}

run "hosts_are_reachable_and_maintained" {
  variables {
    ssh              = null
    registry_mirrors = ["https://mirror.example.com"]
    resource_types   = true
    node_cidrs       = ["10.20.0.0/16"]
  }
  assert {
    condition     = strcontains(base64decode(aws_launch_template.agent.user_data), "{\"registry-mirrors\":[\"https://mirror.example.com\"]}")
    error_message = "The agents' engines do not use the mirror."
  }
  assert {
    condition     = strcontains(base64decode(aws_launch_template.agent.user_data), "\ntemporary: true\n")
    error_message = "Hosts of the Auto Scaling group accept volumes."
  }
  assert {
    condition     = length(aws_vpc_security_group_ingress_rule.ssh) == 0 && toset(keys(aws_iam_role_policy.sessions)) == toset(["agent", "coordinator"])
    error_message = "Session Manager does not replace SSH."
  }
  assert {
    condition     = !anytrue([for action in one(data.aws_iam_policy_document.sessions.statement).actions : strcontains(action, "Parameter")])
    error_message = "Session Manager's permissions let agents read the cluster's secret."
  }
  assert {
    condition     = alltrue([for timer in ["join-tokens", "backup"] : strcontains(aws_instance.coordinator[0].user_data, "enable --now slipway-${timer}.timer")])
    error_message = "A coordinator lacks a timer."
  }
  assert {
    condition     = length(aws_instance.coordinator[0].user_data) < 15000
    error_message = "The user data is close to EC2's limit of 16 KB."
  }
  assert {
    condition     = output.rds_parameters != null && toset([for rule in aws_vpc_security_group_ingress_rule.pools : rule.cidr_ipv4]) == toset(["10.20.0.0/16"])
    error_message = "The network of databases or pools is missing."
  }
}

run "sessions_and_renewal_are_optional" {
  command = plan
  variables {
    session_manager  = false
    renew_join_token = false
  }
  assert {
    condition     = length(aws_iam_role_policy.sessions) == 0 && !strcontains(base64decode(aws_launch_template.agent.user_data), "amazon-ssm-agent")
    error_message = "Hosts accept sessions."
  }
  assert {
    condition     = length(aws_ssm_parameter.default_pool) == 0 && !contains(data.aws_iam_policy_document.maintenance.statement[*].sid, "DefaultToken")
    error_message = "The leader overwrites the operator's join token."
  }
}

run "image_and_offered_types" {
  command = plan
  variables {
    agent_image = "ami-0abc"
  }
  assert {
    condition     = aws_launch_template.agent.image_id == "ami-0abc"
    error_message = "The agents do not start from the prepared image."
  }
  assert {
    condition     = join(" ", aws_autoscaling_group.agents.mixed_instances_policy[0].launch_template[0].override[*].instance_type) == "c6i.2xlarge c5a.2xlarge"
    error_message = "The group does not have the region's types in their order."
  }
}

run "arm_agents" {
  variables {
    agent_types   = ["c7g.2xlarge"]
    package_arm64 = "agent.sh" # any other file
  }
  command = plan
  override_data {
    target = data.aws_ami.debian_arm64[0]
    values = { id = "ami-0a64" }
  }
  assert {
    condition     = aws_launch_template.agent.image_id == "ami-0a64" && local.packages[local.agent_arch] == "install/${filesha256("agent.sh")}.deb"
    error_message = "Arm agents do not get the image and the package for Arm."
  }
  assert {
    condition     = local.packages[local.coordinator_archs[0]] == "install/${filesha256("README.md")}.deb"
    error_message = "x86 coordinators do not keep their package."
  }
}

run "arm_needs_its_package" {
  command = plan
  variables {
    agent_types      = ["c7g.2xlarge"]
    coordinator_type = "t4g.small"
  }
  expect_failures = [aws_launch_template.agent, aws_instance.coordinator]
}

run "underscore_headers" {
  command = plan
  variables {
    service_load_balancer = { certificate_arn = "arn:aws:acm:eu-north-1:123456789012:certificate/services", client_cidrs = [], underscore_headers = true }
  }
  assert {
    condition     = !aws_lb.services[0].drop_invalid_header_fields
    error_message = "The load balancer drops headers with an underscore."
  }
}

run "ipv6_clients_and_expiring_caches" {
  command = plan
  variables {
    client_cidrs  = ["192.0.2.0/24", "2001:db8::/32"]
    expire_caches = { cluster_id = "01mbfybcpgpgnm443r1xehjm6v", tenants = ["shop"] }
  }
  assert {
    condition     = [for rule in aws_vpc_security_group_ingress_rule.api : [rule.cidr_ipv4, rule.cidr_ipv6]] == [["192.0.2.0/24", tostring(null)], [tostring(null), "2001:db8::/32"]]
    error_message = "A network is in the attribute of the other IP version."
  }
  assert {
    condition = [
      for rule in aws_s3_bucket_lifecycle_configuration.logs.rule : rule.filter[0].prefix if try(rule.noncurrent_version_expiration[0].noncurrent_days, 0) == 1
    ] == ["fleet/01mbfybcpgpgnm443r1xehjm6v/t/shop/cache/"]
    error_message = "The short history does not cover exactly the tenant's caches."
  }
}

run "bad_inputs_are_refused" {
  command = plan
  variables {
    registry_mirrors = ["mirror.example.com"]
    node_cidrs       = ["0.0.0.0/0"]
    history_days     = 0

    coordinator_types = ["t3.large"]
    expire_caches     = { cluster_id = "*", tenants = ["shop/r"] }
  }
  expect_failures = [var.registry_mirrors, var.node_cidrs, var.history_days, var.coordinator_types, var.expire_caches]
}

run "two_zones_are_refused" {
  command = plan
  variables {
    subnet_ids = ["subnet-a", "subnet-a", "subnet-c"]
  }
  expect_failures = [var.subnet_ids]
}

run "no_load_balancers_by_default" {
  assert {
    condition     = output.api_load_balancer == null && output.service_load_balancer == null && length(aws_security_group.load_balancer) == 0
    error_message = "A load balancer was created without being asked for."
  }
  assert {
    condition     = alltrue([for host in aws_instance.coordinator : strcontains(host.user_data, "  bucket_role: ${aws_iam_role.buckets.arn}\n")])
    error_message = "A coordinator does not know the role for services' buckets."
  }
}

run "public_load_balancer_needs_subnets" {
  command = plan
  variables {
    service_load_balancer = { certificate_arn = "arn:aws:acm:eu-north-1:123456789012:certificate/services", client_cidrs = [], internal = false }
  }
  expect_failures = [var.service_load_balancer]
}
