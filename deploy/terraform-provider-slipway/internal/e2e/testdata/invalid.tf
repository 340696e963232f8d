resource "slipway_tenant" "grant" {
  name   = "grant"
  grants = ["root"] # there is no grant "root"
}

resource "slipway_tenant" "quota" {
  name         = "quota"
  backup_bytes = -1 # the backup quota cannot be negative
}

resource "slipway_role_binding" "role" {
  group = "sso:ops"
  role  = "owner" # there is no role "owner"
}

resource "slipway_pool" "tenant" {
  name   = "orphan"
  tenant = "missing" # there is no tenant "missing"
}

resource "slipway_scaling_group" "memory" {
  pool         = "default"
  command      = "local"
  max          = 1
  memory_bytes = 16 # a host cannot have 16 bytes
}

resource "slipway_repository" "poll" {
  tenant       = "default"
  url          = "${var.git}/shop.git"
  poll_seconds = 0.001 # the poll interval must be between
}

resource "slipway_environment" "pools" {
  name  = "beta"
  pools = ["missing"] # there is no pool "missing"
}

resource "slipway_policy" "text" {
  name = "typo"
  text = "policy: typo\nreveiw: {}\n" # cannot use this policy: text:2:1
}

resource "slipway_policy" "name" {
  name = "one" # the text names the policy "other"
  text = "policy: other\nreview: { approvals: 1 }\n"
}

resource "slipway_variable" "name" {
  tenant = "default"
  name   = "1st" # "1st" is not a valid name
  value  = "x"
}

resource "slipway_variable" "taken" {
  tenant = "default"
  name   = "TAKEN"
  value  = "overwritten"
}

resource "slipway_secret" "value" {
  tenant   = "default"
  name     = "empty"
  value_wo = "" # the value of
}

resource "slipway_tenant" "negative" {
  name        = "negative"
  max_running = -1 # a limit cannot be negative
}

resource "slipway_actions_runner" "image" {
  labels = ["image"]
  image  = "Not An Image" # runner 1:
}

resource "slipway_actions_runner" "queue" {
  labels = ["queue"]
  image  = "ubuntu:24.04"
  queue  = "two words" # runner 1 has "two words"
}

resource "slipway_tenant" "name" {
  name = "Two Words" # cannot use "Two Words" as a name
}

resource "slipway_scaling_group" "driver" {
  pool    = "default"
  name    = "driver"
  command = "missing" # cannot use the driver of group default/driver
  max     = 1
}

resource "slipway_repository" "url" {
  tenant = "default"
  url    = "shop" # cannot read shop
}

resource "slipway_repository" "tool" {
  tenant     = "default"
  url        = "${var.git}/blog.git"
  actions    = true
  tool_cache = ["cobol"] # there is no tool cache for "cobol"
}

resource "slipway_policy" "duration" {
  name = "duration"
  text = "policy: duration\npromote: { soak: soon }\n" # cannot use this policy: text:2:18
}

resource "slipway_tenant" "new" {
  name = "new"
}

resource "slipway_role_binding" "of_new_tenant" {
  tenant = slipway_tenant.new.name
  group  = "sso:ops"
  role   = "boss" # there is no role "boss"
}

resource "slipway_role_binding" "of_unknown_tenant" {
  tenant = slipway_tenant.new.id
  group  = "sso:ops"
  role   = "chief" # there is no role "chief"
}
