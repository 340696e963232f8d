resource "slipway_tenant" "shop" {
  name             = "shop"
  grants           = ["host_access", "docker_raw"] # optional
  max_running      = 3                             # optional
  max_queued       = 50                            # optional
  max_step_seconds = 600                           # optional
  cpus             = 0.1                           # optional
  memory_bytes     = 1073741824                    # optional
  image_bytes      = 2097152                       # optional
  backup_bytes     = 3145728                       # optional
  retained_bytes   = 4194304                       # optional
}

resource "slipway_role_binding" "user" {
  tenant = slipway_tenant.shop.name
  user   = "admin"
  role   = "admin"
}

resource "slipway_role_binding" "everywhere" {
  all_tenants = true
  group       = "sso:cn=audit,ou=teams"
  role        = "viewer"
}

resource "slipway_pool" "hosts" {
  name   = "hosts"
  shared = true
}

resource "slipway_scaling_group" "big" {
  pool                 = slipway_pool.hosts.name
  name                 = "big"
  command              = "local"
  max                  = 2
  idle_seconds         = 45               # optional
  join_timeout_seconds = 120              # optional
  single_use           = true             # optional
  cpus                 = 1.5              # optional
  memory_bytes         = 1073741824       # optional
  queues               = ["big", "large"] # optional
  tags                 = { gpu = "yes" }  # optional
}

resource "slipway_repository" "shop" {
  tenant                = slipway_tenant.shop.name
  url                   = "${var.git}/shop.git"
  path                  = "services/api"
  forge                 = "git"
  poll_seconds          = 90                            # optional
  protected             = ["release/*", "refs/tags/v*"] # optional
  upstreams             = ["default"]                   # optional
  actions               = true                          # optional
  leave_out             = ["ci.yml:scan"]               # optional
  leave_out_unsupported = true                          # optional
  tool_cache            = ["go", "turbo"]               # optional
}

resource "slipway_environment" "beta" {
  name          = "beta"
  tier          = "staging"
  pools         = [slipway_pool.hosts.name]                                              # optional
  reserved      = true                                                                   # optional
  domain        = "beta.example.com"                                                     # optional
  external_tls  = true                                                                   # optional
  roles         = { (slipway_tenant.shop.name) = "arn:aws:iam::123456789012:role/shop" } # optional
  service_roles = { "shop/api" = "arn:aws:iam::123456789012:role/api" }                  # optional
}

resource "slipway_policy" "of_cluster" {
  name = "review"
  text = "policy: review\nreview: { approvals: 1 }\n"
}

resource "slipway_policy" "of_tenant" {
  tenant = slipway_tenant.shop.name
  name   = "review"
  text   = "policy: review\nreview: { approvals: 2 }\n"
}

resource "slipway_variable" "plain" {
  tenant = slipway_tenant.shop.name
  name   = "REGION"
  value  = "of-tenant"
}

resource "slipway_variable" "scoped" {
  tenant = slipway_tenant.shop.name
  name   = "REGION"
  repo   = slipway_repository.shop.url
  path   = slipway_repository.shop.path
  value  = "of-link"
}

resource "slipway_secret" "of_repo" {
  tenant    = slipway_tenant.shop.name
  name      = "db/url"
  repo      = slipway_repository.shop.url
  path      = slipway_repository.shop.path
  value_wo  = var.db_url
  protected = true # optional
}

resource "slipway_secret" "of_environment" {
  tenant      = slipway_tenant.shop.name
  name        = "db/url"
  environment = slipway_environment.beta.name
  value_wo    = var.db_url
}

resource "slipway_actions_runner" "gpu" {
  labels       = ["self-hosted", "gpu"]
  image        = "registry.example.com/cuda:12"
  user         = "1001"          # optional
  queue        = "big"           # optional
  tags         = { gpu = "yes" } # optional
  cpus         = 2.5             # optional
  memory_bytes = 1073741824      # optional
  disk_bytes   = 2147483648      # optional
  pids         = 500             # optional
}
