variable "name" {
  description = "Prefix of everything that is made, and of its tags. It cannot change later"
  type        = string
  default     = "slipway"
}

variable "vpc_id" {
  description = "The network to stand in"
  type        = string
}

variable "subnet_ids" {
  description = "Three private subnets in three availability zones, with a way out (NAT) for packages and images"
  type        = list(string)

  validation {
    condition     = length(var.subnet_ids) == 3 && length(distinct(var.subnet_ids)) == 3
    error_message = "Name three different subnets, each in an availability zone of its own: one coordinator stands in each."
  }
}

variable "client_cidrs" {
  description = "Who may reach the API: people, tools, webhooks"
  type        = list(string)
}

variable "ssh" {
  description = "SSH access to the coordinators' hosts, beside Session Manager: an EC2 key pair, and the networks of operators"
  type        = object({ key_name = string, cidrs = list(string) })
  default     = null
}

variable "package" {
  description = "The .deb of `make packages`: a file here, put into the bucket for the hosts"
  type        = string
}

variable "package_arm64" {
  description = "The .deb of `make packages ARCH=arm64`, of the same version. Every host with an Arm instance type needs it"
  type        = string
  default     = null
}

variable "secret_parameter" {
  description = <<-EOT
    Name of an SSM SecureString with the cluster's secret. Make it once, outside of Terraform, whose state it must not be in:
    slipway cluster init --secret cluster.secret
    aws ssm put-parameter --type SecureString --name /slipway/secret --value file://cluster.secret
  EOT
  type        = string
  default     = "/slipway/secret"
}

variable "token_parameter" {
  description = "Name of the SSM SecureString with the default pool's join token. The leader writes it; see renew_join_token"
  type        = string
  default     = "/slipway/agent-token"
}

variable "kms_key_arn" {
  description = "KMS key of the secret parameters, where it is not the account's aws/ssm"
  type        = string
  default     = null
}

variable "coordinator_type" {
  description = "Instance type of the three coordinators. Use coordinator_types to change it in a running cluster"
  type        = string
  default     = "t3.small"
}

variable "coordinator_types" {
  description = "Instance type of each coordinator, or null for coordinator_type. Change one at a time, and apply with -replace for its instance"
  type        = list(string)
  default     = [null, null, null]
  nullable    = false

  validation {
    condition     = length(var.coordinator_types) == 3
    error_message = "coordinator_types needs three entries, such as [\"t3.large\", null, null]."
  }
}

variable "agent_types" {
  description = "Instance types of agents, those preferred first. Types that the region lacks are skipped"
  type        = list(string)
  default     = ["c6a.2xlarge", "c6i.2xlarge", "c5a.2xlarge"]
}

variable "agent_image" {
  description = "A prepared AMI for the default pool, built from Debian 13 for the architecture of agent_types. null means Debian's own"
  type        = string
  default     = null

  validation {
    condition     = var.agent_image == null || can(regex("^ami-[0-9a-f]+$", var.agent_image))
    error_message = "It must be the ID of an AMI, such as ami-0123456789abcdef0."
  }
}

variable "agents" {
  description = "How many agents there are at least and at most, and how many of them are paid for on demand; the others are spot instances"
  type        = object({ min = number, max = number, on_demand = number })
  default     = { min = 1, max = 10, on_demand = 1 }
}

variable "agent_disk" {
  description = "Disk of an agent, in GiB: images, caches, workspaces"
  type        = number
  default     = 200
}

variable "registry_mirrors" {
  description = "URLs of Docker Hub mirrors, for the engines of new hosts"
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for url in var.registry_mirrors : can(regex("^https?://[A-Za-z0-9.-]+(:[0-9]+)?(/[A-Za-z0-9._/-]*)?$", url))])
    error_message = "Each mirror must be a URL without credentials, such as https://mirror.example.com."
  }
}

variable "history_days" {
  description = "Days for which the bucket keeps replaced and deleted objects, including earlier cluster snapshots"
  type        = number
  default     = 14

  validation {
    condition     = var.history_days >= 1 && floor(var.history_days) == var.history_days
    error_message = "history_days must be a whole number of at least 1."
  }
}

variable "expire_caches" {
  description = "Tenants whose replaced and deleted caches the bucket keeps for one day instead of history_days. `slipway cluster status` shows the cluster's ID"
  type        = object({ cluster_id = string, tenants = set(string) })
  default     = null

  validation {
    condition     = var.expire_caches == null || can(regex("^[0-9a-z]{26}$", var.expire_caches.cluster_id))
    error_message = "cluster_id must be the 26 characters that `slipway cluster status` shows."
  }

  validation {
    condition     = try(alltrue([for tenant in var.expire_caches.tenants : can(regex("^[a-z0-9][a-z0-9_.-]*$", tenant))]), true)
    error_message = "Each entry of tenants must be the name of a tenant."
  }
}

variable "api_load_balancer" {
  description = "A load balancer for the API, the web UI and webhooks: its DNS name, an ACM certificate for that name, and who may connect. A public one needs public subnets"
  type = object({
    domain          = string
    certificate_arn = string
    client_cidrs    = list(string)
    internal        = optional(bool, true)
    subnet_ids      = optional(list(string))
  })
  default = null

  validation {
    condition     = try(var.api_load_balancer.internal || var.api_load_balancer.subnet_ids != null, true)
    error_message = "A public load balancer needs subnet_ids of public subnets."
  }
}

variable "service_load_balancer" {
  description = "A load balancer for hosted services: an ACM certificate for the environments' domains, and who may connect. A public one needs public subnets"
  type = object({
    certificate_arn    = string
    client_cidrs       = list(string)
    internal           = optional(bool, true)
    subnet_ids         = optional(list(string))
    underscore_headers = optional(bool, false) # pass on request headers whose names have an underscore
  })
  default = null

  validation {
    condition     = try(var.service_load_balancer.internal || var.service_load_balancer.subnet_ids != null, true)
    error_message = "A public load balancer needs subnet_ids of public subnets."
  }
}

variable "service_role_arns" {
  description = "IAM roles that are bound to tenants with `slipway env set --iam-role`. Each must trust the output coordinator_role"
  type        = list(string)
  default     = []
}

variable "resource_types" {
  description = "Allow the resource types sqs, dynamodb and rds-postgres. Existing coordinators need store.stack_role from the output stack_role"
  type        = bool
  default     = false
}

variable "agent_sts" {
  description = "Give agents temporary S3 credentials for their pool's tenants, and remove the instance role's access to logs and artifacts. Read the README before you change it for a running cluster"
  type        = bool
  default     = false
}
