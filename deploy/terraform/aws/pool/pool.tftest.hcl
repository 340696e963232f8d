# Tests with mock providers. `make aws-module` applies the submodule to moto.
# A run with other service hosts has another state, because the module refuses to delete their volumes.
mock_provider "aws" {
  mock_data "aws_ec2_instance_type_offerings" {
    defaults = { instance_types = ["c6i.2xlarge", "c7g.2xlarge", "m6a.large", "m6i.large", "m7g.large"] }
  }
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_subnet" {
    defaults = { cidr_block = "10.20.16.0/20", availability_zone = "eu-west-1a" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-west-1" }
  }
  mock_resource "aws_lb" {
    defaults = { arn = "arn:aws:elasticloadbalancing:eu-west-1:222222222222:loadbalancer/app/lb/1" }
  }
  mock_resource "aws_lb_listener" {
    defaults = { arn = "arn:aws:elasticloadbalancing:eu-west-1:222222222222:listener/app/lb/1/1" }
  }
  mock_resource "aws_lb_target_group" {
    defaults = { arn = "arn:aws:elasticloadbalancing:eu-west-1:222222222222:targetgroup/targets/1" }
  }
  mock_resource "aws_launch_template" {
    defaults = { id = "lt-0123456789abcdef0", latest_version = 1 }
  }
}

mock_provider "aws" {
  alias = "cluster"
  mock_data "aws_caller_identity" {
    defaults = { account_id = "111111111111" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-north-1" }
  }
}

variables {
  name          = "prod"
  vpc_id        = "vpc-1"
  subnet_ids    = ["subnet-a", "subnet-b"]
  service_hosts = { a = { subnet_id = "subnet-a" }, b = { subnet_id = "subnet-b" } }
  cluster = {
    name             = "slipway"
    account_id       = "111111111111"
    region           = "eu-north-1"
    coordinator_role = "arn:aws:iam::111111111111:role/coordinator"
    node_cidrs       = ["10.10.0.0/16", "10.20.0.0/16"]
    subnet_cidrs     = ["10.10.0.0/20"]
    agent_sts        = true
    kms_key_arn      = null
    package_arn      = "arn:aws:s3:::bucket/install/1.deb"
    package_arm64    = { key = "install/arm.deb", arn = "arn:aws:s3:::bucket/install/arm.deb" }
    parameter_path   = "/slipway/bucket"
    registry_mirrors = ["https://mirror.example.com"]
    host_policies    = {}
    user_data = {
      docker = "{}", retire = "install-retire", ssm = "", cluster_region = "eu-north-1"
      bucket = "bucket", package = "install/1.deb", addresses = "10.10.0.1:7071"
    }
  }
}

run "acm" {
  variables {
    load_balancer = {
      tls              = "acm", client_cidrs = ["10.0.0.0/8"], underscore_headers = true
      certificate_arns = [for name in ["wildcard", "shop"] : "arn:aws:acm:eu-west-1:222222222222:certificate/${name}"]
    }
  }
  assert {
    condition     = endswith(aws_lb_listener.https[0].certificate_arn, "/wildcard") && endswith(one(aws_lb_listener_certificate.further).certificate_arn, "/shop")
    error_message = "The listener lacks a certificate."
  }
  assert {
    condition     = toset([for rule in aws_vpc_security_group_ingress_rule.from_load_balancer : rule.from_port]) == toset([7080]) && !aws_lb.services["acm"].drop_invalid_header_fields
    error_message = "The load balancer reaches the wrong ports, or drops headers."
  }
  assert {
    condition     = strcontains(aws_instance.service_host["a"].user_data, "trusted_proxies: [10.20.16.0/20, 10.20.16.0/20]")
    error_message = "The proxies do not trust the load balancer."
  }
  assert {
    condition     = !anytrue([for text in ["temporary: true", "install-retire"] : strcontains(aws_instance.service_host["a"].user_data, text)])
    error_message = "A service host is treated as temporary."
  }
  assert {
    condition     = alltrue([for text in ["--region eu-north-1", "AWS_DEFAULT_REGION=eu-west-1"] : strcontains(aws_instance.service_host["a"].user_data, text)])
    error_message = "A host confuses its region with the cluster's."
  }
  assert {
    condition = toset(flatten(data.aws_iam_policy_document.join.statement[*].resources)) == toset([
      "arn:aws:s3:::bucket/install/1.deb", "arn:aws:s3:::bucket/install/arm.deb",
      "arn:aws:ssm:eu-north-1:111111111111:parameter/slipway/bucket/tokens/prod"
    ])
    error_message = "Hosts can read more than the package and their own pool's token."
  }
}

run "auto" {
  variables {
    load_balancer = { tls = "auto", client_cidrs = ["0.0.0.0/0"], internal = false, subnet_ids = ["public-a", "public-b"] }
  }
  assert {
    condition = (
      { for name, listener in aws_lb_listener.passthrough : listener.port => aws_lb_target_group.services["auto ${name}"].port if listener.protocol == "TCP" } ==
      { 80 = 7080, 443 = 7443 }
    )
    error_message = "Ports 80 and 443 are not passed through to the proxy."
  }
  assert {
    condition     = length(aws_lb_target_group_attachment.services) == 4 && alltrue([for group in aws_lb_target_group.services : group.preserve_client_ip == "true"])
    error_message = "A host is no target, or does not see its clients' addresses."
  }
}

run "internal_auto_lets_a_host_reach_itself" {
  command = plan
  variables {
    load_balancer = { tls = "auto", client_cidrs = ["10.0.0.0/8"] }
  }
  assert {
    condition     = alltrue([for group in aws_lb_target_group.services : group.preserve_client_ip == "false"])
    error_message = "A host's connection to itself would time out."
  }
}

run "a_host_cannot_leave_its_volume" {
  command = plan
  override_data {
    target = data.aws_subnet.service_host["a"]
    values = { availability_zone = "eu-west-1b" }
  }
  expect_failures = [aws_instance.service_host]
}

run "a_host_keeps_the_former_default_type" {
  command = plan
  override_data {
    target = data.aws_instances.former_default["a"]
    values = { ids = ["i-1"] }
  }
  assert {
    condition     = [for host in aws_instance.service_host : host.instance_type] == ["m6a.large", "m6i.large"]
    error_message = "An existing host would be stopped, or a new one has the former default."
  }
}

run "a_type_that_the_region_lacks_is_refused" {
  command   = plan
  state_key = "empty"
  variables {
    service_hosts = { a = { subnet_id = "subnet-a", instance_type = "r6a.large" } }
  }
  expect_failures = [aws_instance.service_host]
}

run "scaled_hosts" {
  state_key = "scaled_hosts"
  variables {
    service_hosts = {}
    scaled_hosts  = { max = 20, single_use = true, queues = ["default", "gpu"] }
    image         = "ami-0abc"
  }
  assert {
    condition = jsondecode(aws_ssm_parameter.pool.insecure_value).scale == [
      "--asg=${output.autoscaling_group}", "--aws-role=${aws_iam_role.scaler[0].arn}", "--aws-region=eu-west-1",
      "--min=0", "--max=20", "--spare=0", "--idle=5m", "--slots=1", "--single-use=true", "--queue=default,gpu",
    ]
    error_message = "The leader gets the wrong flags."
  }
  assert {
    condition     = length(aws_iam_role_policy.retire) == 0 && !strcontains(base64decode(aws_launch_template.build_host[0].user_data), "install-retire")
    error_message = "A host can list or terminate instances."
  }
  assert {
    condition     = aws_launch_template.build_host[0].image_id == "ami-0abc" && strcontains(base64decode(aws_launch_template.build_host[0].user_data), "--tag instance_id=$instance")
    error_message = "A host has the wrong image, or does not name its instance."
  }
  assert {
    condition     = aws_autoscaling_group.scaled_hosts[0].protect_from_scale_in && length(aws_autoscaling_policy.cpu) == 0
    error_message = "AWS can terminate a host that runs steps."
  }
  assert {
    condition     = aws_iam_role_policy.assume_scaler[0].role == "coordinator" && strcontains(aws_iam_role.scaler[0].assume_role_policy, "slipway:pool:prod")
    error_message = "The coordinators cannot assume the pool's role."
  }
}

run "single_use_with_more_slots_is_refused" {
  command   = plan
  state_key = "empty"
  variables {
    service_hosts = {}
    scaled_hosts  = { max = 2, single_use = true, slots = 2 }
  }
  expect_failures = [var.scaled_hosts]
}

run "build_hosts" {
  state_key = "build_hosts"
  variables {
    tenant        = "shop"
    service_hosts = {}
    build_hosts   = { max = 4, queues = ["default", "gpu"] }
  }
  assert {
    condition = alltrue([
      for text in ["\ntemporary: true\n", "install-retire", "--queue default --queue gpu", "https://mirror.example.com"] :
      strcontains(base64decode(aws_launch_template.build_host[0].user_data), text)
    ])
    error_message = "A build host lacks a setting."
  }
  assert {
    condition     = jsondecode(aws_ssm_parameter.pool.insecure_value).tenant == "shop" && length(aws_instance.service_host) == 0
    error_message = "The pool is not the tenant's pool of build hosts."
  }
  assert {
    condition     = length(aws_autoscaling_policy.cpu) == 1 && !strcontains(aws_ssm_parameter.pool.insecure_value, "scale")
    error_message = "build_hosts no longer scales on CPU use alone."
  }
}

run "arm_service_host" {
  state_key = "arm_service_host"
  variables {
    service_hosts = { x86 = { subnet_id = "subnet-a" }, arm = { subnet_id = "subnet-a", instance_type = "m7g.large" } }
  }
  override_data {
    target = data.aws_ami.debian_arm64[0]
    values = { id = "ami-0a64" }
  }
  assert {
    condition     = aws_instance.service_host["arm"].ami == "ami-0a64" && strcontains(aws_instance.service_host["arm"].user_data, "install/arm.deb")
    error_message = "The Arm host does not get the image and the package for Arm."
  }
  assert {
    condition     = aws_instance.service_host["x86"].ami != "ami-0a64" && strcontains(aws_instance.service_host["x86"].user_data, "install/1.deb")
    error_message = "The x86 host does not keep its image and package."
  }
}

run "arm_scaled_hosts" {
  state_key = "arm_scaled_hosts"
  variables {
    service_hosts = {}
    scaled_hosts  = { max = 2, instance_types = ["c7g.2xlarge"] }
  }
  assert {
    condition     = contains(local.scale_flags, "--tag=arch=arm64") && strcontains(base64decode(aws_launch_template.build_host[0].user_data), "install/arm.deb")
    error_message = "The group does not declare its architecture, or its hosts get another package."
  }
}

run "a_mixed_group_is_refused" {
  command   = plan
  state_key = "empty"
  variables {
    service_hosts = {}
    build_hosts   = { max = 2, instance_types = ["c7g.2xlarge", "c6i.2xlarge"] }
  }
  expect_failures = [aws_launch_template.build_host]
}

run "a_subnet_outside_node_cidrs_is_refused" {
  command = plan
  override_data {
    target = data.aws_subnet.each[1]
    values = { cidr_block = "10.21.0.0/20" }
  }
  expect_failures = [aws_security_group.hosts]
}

run "both_kinds_of_hosts_are_refused" {
  command = plan
  variables {
    build_hosts = { max = 4 }
  }
  expect_failures = [aws_security_group.hosts]
}

run "bad_inputs_are_refused" {
  command = plan
  variables {
    name          = "default"
    load_balancer = { tls = "acm", client_cidrs = [] }
  }
  expect_failures = [var.name, var.load_balancer]
}
