# A cluster and a pool that depend on their network, so that a change there makes all their data sources unknown.
variable "region" { default = "eu-north-1" }
variable "team" { default = "a" }
variable "name" { default = "slipway" }
variable "coordinator_type" { default = "t3.small" }
variable "coordinator_types" {
  type    = list(string)
  default = null
}
variable "host" { default = "a" }
variable "host_type" { default = "m6i.large" }
variable "subnets" {
  type    = list(number)
  default = [0, 1, 2]
}

# With this, the IDs are unknown too, as those are that a caller looks up with data sources.
variable "lookup" { default = false }

provider "aws" {
  region = var.region
}

resource "aws_vpc" "this" {
  cidr_block = "10.0.0.0/16"
  tags       = { team = var.team }
}

# The fourth is in the zone of the first.
resource "aws_subnet" "this" {
  count             = 4
  vpc_id            = aws_vpc.this.id
  cidr_block        = "10.0.${count.index}.0/24"
  availability_zone = "${var.region}${["a", "b", "c", "a"][count.index]}"
}

data "aws_subnet" "this" {
  count      = 4
  cidr_block = aws_subnet.this[count.index].cidr_block
  depends_on = [aws_vpc.this, aws_subnet.this]
}

locals {
  vpc_id     = var.lookup ? data.aws_subnet.this[0].vpc_id : aws_vpc.this.id
  subnet_ids = [for i in var.subnets : var.lookup ? data.aws_subnet.this[i].id : aws_subnet.this[i].id]
}

module "slipway" {
  source            = "./module"
  name              = var.name
  vpc_id            = local.vpc_id
  subnet_ids        = local.subnet_ids
  client_cidrs      = ["10.0.0.0/8", "2001:db8::/32"]
  node_cidrs        = ["10.0.0.0/16"]
  agent_sts         = true
  package           = "edits.tf" # any file
  package_arm64     = "module/README.md"
  coordinator_type  = var.coordinator_type
  coordinator_types = var.coordinator_types
  expire_caches     = { cluster_id = "01mbfybcpgpgnm443r1xehjm6v", tenants = ["shop"] }
  depends_on        = [aws_vpc.this]
}

module "prod" {
  source        = "./module/pool"
  providers     = { aws = aws, aws.cluster = aws }
  cluster       = module.slipway.cluster
  name          = "prod"
  vpc_id        = local.vpc_id
  subnet_ids    = local.subnet_ids
  service_hosts = { (var.host) = { subnet_id = local.subnet_ids[1], instance_type = var.host_type } }
  depends_on    = [aws_vpc.this]
}
