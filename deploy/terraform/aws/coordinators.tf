# Terraform changes the three coordinators concurrently. Each attribute whose change would stop or replace them is
# therefore in ignore_changes, and a postcondition refuses another value. That pair also holds when a value is unknown
# during the plan, as all data sources are after a change in a module that this one depends on. A precondition alone
# would then be checked after Terraform has destroyed the resource. -replace applies the new value to one coordinator.
resource "aws_network_interface" "coordinator" {
  count           = 3
  subnet_id       = var.subnet_ids[count.index]
  security_groups = [aws_security_group.coordinators.id]
  description     = "${var.name} coordinator ${count.index + 1}"
  tags            = local.tags

  lifecycle {
    ignore_changes = [subnet_id]

    postcondition {
      condition     = self.subnet_id == var.subnet_ids[count.index]
      error_message = "Coordinator ${count.index + 1} is in ${self.subnet_id}, which must remain subnet_ids[${count.index}]. To move it, change only that entry, and apply with -replace for aws_network_interface.coordinator[${count.index}]."
    }
  }
}

# The state outlives its instance: log, snapshots, the node's id.
resource "aws_ebs_volume" "coordinator" {
  count             = 3
  availability_zone = data.aws_subnet.each[count.index].availability_zone
  type              = "gp3"
  size              = 20
  encrypted         = true
  final_snapshot    = true
  tags              = local.tags

  lifecycle {
    ignore_changes = [availability_zone]

    postcondition {
      condition     = self.availability_zone == data.aws_subnet.each[count.index].availability_zone
      error_message = "The volume of coordinator ${count.index + 1} is in ${self.availability_zone}, and subnet_ids[${count.index}] is not. To move that coordinator, see \"Change the coordinators\" in the module's README.md."
    }
  }
}

resource "aws_instance" "coordinator" {
  count                = 3
  ami                  = local.debian[local.coordinator_archs[count.index]]
  instance_type        = local.coordinator_types[count.index]
  key_name             = try(var.ssh.key_name, null)
  iam_instance_profile = aws_iam_instance_profile.host["coordinator"].name
  tags                 = { Name = "${var.name}-coordinator-${count.index + 1}" }

  primary_network_interface {
    network_interface_id = aws_network_interface.coordinator[count.index].id
  }

  metadata_options {
    http_tokens = "required"
  }

  user_data = templatefile("${path.module}/coordinator.sh", {
    ssm       = local.install_ssm
    timers    = join("\n", [local.install_publish_load, local.install_maintenance])
    region    = data.aws_region.here.region
    bucket    = aws_s3_bucket.logs.bucket
    package   = local.packages[local.coordinator_archs[count.index]]
    parameter = var.secret_parameter
    volume    = replace(aws_ebs_volume.coordinator[count.index].id, "-", "")
    zone      = data.aws_subnet.each[count.index].availability_zone
    seeds     = local.seeds
    role      = aws_iam_role.buckets.arn
    stacks    = join("", aws_iam_role.stacks[*].arn)
    sts_role  = var.agent_sts ? aws_iam_role.agent_sts.arn : ""
    url       = var.api_load_balancer == null ? "" : "https://${var.api_load_balancer.domain}"
  })
  user_data_replace_on_change = false

  lifecycle {
    # A newer image of Debian is no reason to replace the members of a cluster,
    # least of all the three at once.
    ignore_changes = [ami, user_data, key_name, instance_type]

    precondition {
      condition     = local.coordinator_archs[count.index] == "amd64" || var.package_arm64 != null
      error_message = "Coordinator ${count.index + 1} has an Arm type. Set package_arm64 to the .deb of `make packages ARCH=arm64`."
    }

    postcondition {
      condition     = self.instance_type == local.coordinator_types[count.index]
      error_message = "Coordinator ${count.index + 1} has the type ${self.instance_type}, and a change stops it. Change one entry of coordinator_types at a time, and apply with -replace for that instance, here aws_instance.coordinator[${count.index}]."
    }
  }
}

resource "aws_volume_attachment" "coordinator" {
  count       = 3
  device_name = "/dev/sdf"
  volume_id   = aws_ebs_volume.coordinator[count.index].id
  instance_id = aws_instance.coordinator[count.index].id

  # A volume is not taken from under a coordinator that writes to it.
  stop_instance_before_detaching = true
}
