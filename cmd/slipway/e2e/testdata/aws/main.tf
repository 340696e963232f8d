# The modules in two accounts of moto. The test copies them to ./aws, and applies only their IAM roles.
variable "endpoint" {
  type = string
}

provider "aws" {
  region                  = "us-east-1"
  access_key              = "terraform"
  secret_key              = "terraform"
  skip_metadata_api_check = true

  endpoints {
    iam = var.endpoint
    sts = var.endpoint
  }
}

provider "aws" {
  alias                   = "prod"
  region                  = "eu-west-1"
  access_key              = "terraform"
  secret_key              = "terraform"
  skip_metadata_api_check = true

  assume_role {
    role_arn = "arn:aws:iam::210987654321:role/terraform"
  }

  endpoints {
    iam = var.endpoint
    sts = var.endpoint
  }
}

module "cluster" {
  source       = "./aws"
  vpc_id       = "vpc-1"
  subnet_ids   = ["subnet-a", "subnet-b", "subnet-c"]
  client_cidrs = ["10.0.0.0/8"]
  ssh          = { key_name = "ops", cidrs = ["10.1.0.0/16"] }
  package      = "main.tf" # any file

  agent_sts         = true
  resource_types    = true
  environment_roles = [module.prod.role_arn]
  service_role_arns = [aws_iam_role.reports.arn]
  registry_roles = {
    default = {
      pull = ["arn:aws:ecr:us-east-1:123456789012:repository/base"]
      push = ["arn:aws:ecr:us-east-1:123456789012:repository/shop"]
    }
  }
}

module "prod" {
  source               = "./aws/account"
  providers            = { aws = aws.prod }
  coordinator_role_arn = module.cluster.coordinator_role_arn
  environments         = ["prod"]
  resource_types       = true
}

# The role of one service, as docs/delivery/cloud-resources.md#give-an-environment-an-account describes it.
resource "aws_iam_role" "reports" {
  provider = aws.prod
  name     = "reports"

  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { AWS = module.cluster.coordinator_role_arn }
      Condition = { StringEquals = { "sts:ExternalId" = "slipway:service:prod/default/reports" } }
    }]
  })
}

output "cluster" {
  value = {
    Coordinator = module.cluster.coordinator_role_arn
    BucketRole  = module.cluster.bucket_role
    StackRole   = module.cluster.stack_role
    AgentRole   = module.cluster.agent_role
    Registry    = module.cluster.registry_role_arns["default"]
    Prod        = module.prod.role_arn
    Reports     = aws_iam_role.reports.arn
  }
}
