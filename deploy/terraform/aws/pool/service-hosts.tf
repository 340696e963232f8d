# Service hosts are on-demand instances outside any Auto Scaling group. A replaced instance takes
# over its predecessor's volume, and is the same agent with the same data.
data "aws_subnet" "service_host" {
  for_each = var.service_hosts
  id       = each.value.subnet_id

  lifecycle {
    precondition {
      condition     = contains(var.subnet_ids, each.value.subnet_id)
      error_message = "The subnet of host ${each.key} must be one of subnet_ids."
    }
  }
}

# A change of type stops an instance, so one that has the former default keeps it.
data "aws_instances" "former_default" {
  for_each             = var.service_hosts
  instance_tags        = { Name = "${local.name}-${each.key}" }
  instance_state_names = ["pending", "running", "stopping", "stopped"]

  filter {
    name   = "subnet-id"
    values = [each.value.subnet_id]
  }

  filter {
    name   = "instance-type"
    values = ["m6a.large"]
  }
}

locals {
  service_types = {
    for name, host in var.service_hosts :
    name => coalesce(host.instance_type, length(data.aws_instances.former_default[name].ids) > 0 ? "m6a.large" : "m6i.large")
  }
}

# A volume's images and database files work only on the architecture that wrote them. It is recorded, because a data
# source can be unknown during a plan. For a host that is older than its record, the instance has the answer.
locals {
  other_arch = { amd64 = "arm64", arm64 = "amd64" }
  ec2_arch   = { amd64 = "x86_64", arm64 = "arm64" }
}

data "aws_instances" "other_arch" {
  for_each             = var.service_hosts
  instance_tags        = { Name = "${local.name}-${each.key}" }
  instance_state_names = ["pending", "running", "stopping", "stopped"]

  filter {
    name   = "subnet-id"
    values = [each.value.subnet_id]
  }

  filter {
    name   = "architecture"
    values = [local.ec2_arch[local.other_arch[local.service_archs[each.key]]]]
  }
}

resource "terraform_data" "volume_arch" {
  for_each = var.service_hosts
  input    = length(data.aws_instances.other_arch[each.key].ids) > 0 ? local.other_arch[local.service_archs[each.key]] : local.service_archs[each.key]

  lifecycle {
    ignore_changes = [input]
  }
}

resource "aws_ebs_volume" "service_host" {
  for_each          = var.service_hosts
  availability_zone = data.aws_subnet.service_host[each.key].availability_zone
  type              = "gp3"
  size              = each.value.disk
  encrypted         = true
  final_snapshot    = true
  tags              = { Name = "${local.name}-${each.key}" }

  lifecycle {
    # A renamed or removed entry of service_hosts would delete the host's databases and volumes.
    # "Rename or remove a service host" in ../README.md has the steps for both.
    prevent_destroy = true

    # Another zone, or one that is unknown during a plan, would replace the volume with an empty one.
    ignore_changes = [availability_zone]
  }
}

resource "aws_instance" "service_host" {
  for_each               = var.service_hosts
  ami                    = local.debian[local.service_archs[each.key]]
  instance_type          = local.service_types[each.key]
  subnet_id              = each.value.subnet_id
  vpc_security_group_ids = [aws_security_group.hosts.id]
  iam_instance_profile   = aws_iam_instance_profile.host.name
  tags                   = { Name = "${local.name}-${each.key}" }

  # One hop: containers do not get the host's role.
  metadata_options {
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  root_block_device {
    volume_type = "gp3"
    volume_size = 20
    encrypted   = true
  }

  user_data = templatefile("${path.module}/../agent.sh", merge(local.user_data, {
    package    = local.packages[local.service_archs[each.key]]
    temporary  = false
    disk       = templatefile("${path.module}/disk.sh", { volume = replace(aws_ebs_volume.service_host[each.key].id, "-", "") })
    join_flags = "--name ${var.name}-${each.key}"
  }))

  lifecycle {
    # A new image or package, or a subnet that is unknown during a plan, must not restart all hosts of production
    # at the same time.
    ignore_changes = [ami, user_data, subnet_id]

    precondition {
      condition     = terraform_data.volume_arch[each.key].input == local.service_archs[each.key]
      error_message = "The volume of host ${each.key} has images and data for ${terraform_data.volume_arch[each.key].input}. Add a host with another name, drain this one, and then remove it as the module's README.md describes."
    }

    precondition {
      condition     = local.service_archs[each.key] == "amd64" || var.cluster.package_arm64 != null
      error_message = "Host ${each.key} has an Arm type. Set package_arm64 in the main module."
    }

    precondition {
      condition     = contains(data.aws_ec2_instance_type_offerings.here.instance_types, local.service_types[each.key])
      error_message = "The region has no ${local.service_types[each.key]}. Set instance_type of host ${each.key} to one that `aws ec2 describe-instance-type-offerings` lists."
    }

    precondition {
      condition     = aws_ebs_volume.service_host[each.key].availability_zone == data.aws_subnet.service_host[each.key].availability_zone
      error_message = "Host ${each.key} cannot leave the zone of its volume. Add a host with another name, drain this one, and then remove it as the module's README.md describes."
    }

    postcondition {
      condition     = self.subnet_id == each.value.subnet_id
      error_message = "Host ${each.key} is in ${self.subnet_id}. To move it within its zone, apply with -replace for its instance."
    }
  }
}

resource "aws_volume_attachment" "service_host" {
  for_each    = var.service_hosts
  device_name = "/dev/sdf"
  volume_id   = aws_ebs_volume.service_host[each.key].id
  instance_id = aws_instance.service_host[each.key].id

  # Databases shut down before they lose their disk.
  stop_instance_before_detaching = true
}
