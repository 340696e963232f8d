//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

func TestObjectsWithDataAreNotReplaced(t *testing.T) {
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + `
		resource "slipway_tenant" "old" { name = "search" }
		resource "slipway_environment" "old" { name = "beta" }`)
	w.apply()
	for _, kind := range []string{"slipway_tenant", "slipway_environment"} {
		contains(t, w.fails("apply", "-auto-approve", "-replace="+kind+".old"), "already exists")
	}
	w.edit(`"slipway_tenant" "old"`, `"slipway_tenant" "new"`, `"slipway_environment" "old"`, `"slipway_environment" "new"`)
	contains(t, w.fails("apply", "-auto-approve"), `create slipway_tenant "search"`, `create slipway_environment "beta"`)
	contains(t, f.cli("tenant", "ls"), "search")
	contains(t, f.cli("env", "ls"), "beta")
}

func TestIgnoredSecretKeepsItsValue(t *testing.T) {
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + `
		resource "slipway_secret" "placeholder" {
			tenant   = "default"
			name     = "db-url"
			value_wo = "CHANGE_ME"
			lifecycle { ignore_changes = [value_wo_version] }
		}`)
	w.apply()
	f.pipe("the real value", "secret", "set", "db-url", "-t", "default")
	before := f.cli("secret", "ls", "-t", "default", "-o", "json")
	contains(t, w.apply(), "0 added, 0 changed, 0 destroyed")
	after := f.cli("secret", "ls", "-t", "default", "-o", "json")
	if after != before {
		t.Errorf("the secret has changed from %s to %s", before, after)
	}

	w.edit(`"CHANGE_ME"`, `"CHANGE_ME"`+"\nprotected = true")
	contains(t, w.fails("apply", "-auto-approve"), "--protected=true")
	after = f.cli("secret", "ls", "-t", "default", "-o", "json")
	if after != before {
		t.Errorf("protected has changed the secret from %s to %s", before, after)
	}
	f.pipe("the real value", "secret", "set", "db-url", "-t", "default", "--protected=true")
	contains(t, w.apply(), "0 added, 0 changed, 0 destroyed")
}

const tenantWithPool = `
	resource "slipway_tenant" "shop" { name = "shop" }
	resource "slipway_pool" "shop" {
		name   = "shop"
		tenant = slipway_tenant.shop.name
	}
	resource "slipway_secret" "db" {
		tenant   = slipway_tenant.shop.name
		name     = "db-url"
		value_wo = var.db_url
	}
`

func TestAgentStopsTheRemovalOfItsPoolAndTenant(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + tenantWithPool + `
		resource "slipway_scaling_group" "hosts" {
			pool    = slipway_pool.shop.name
			command = "local"
			min     = 1
			max     = 1
		}`)
	w.apply()
	eventually(t, "the group's agent joins", func() bool { return strings.Contains(f.cli("agent", "ls"), "shop") })
	contains(t, w.tofu("plan", "-destroy"), "4 to destroy", "the apply fails unless it also destroys: scaling group shop/default")

	token := strings.TrimSpace(f.cli("agent", "token", "create", "--pool", "shop", "--quiet"))
	contains(t, w.fails("plan", "-destroy"), "join token")
	f.cli("agent", "join", f.nodeAddress(), "--token", token, "--data", "by-hand")
	contains(t, w.fails("destroy", "-auto-approve"), "cannot remove pool shop: agent")
	w.write(header(t))
	contains(t, w.fails("apply", "-auto-approve"), `Cannot destroy slipway_tenant "shop"`, "it is in the tenant's pool shop")
	contains(t, f.cli("secret", "ls", "-t", "shop"), "db-url")
	contains(t, f.cli("pool", "show", "shop"), "local")
}

func TestPoolInUseIsNotReplaced(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + `
		resource "slipway_pool" "a" {
			name   = "old"
			shared = true
		}
		resource "slipway_environment" "beta" {
			name  = "beta"
			pools = [slipway_pool.a.name]
		}`)
	w.apply()
	w.edit(`"old"`, `"new"`)
	contains(t, w.fails("apply", "-auto-approve"), "this plan destroys pool old, which an environment or a scaling group still uses")

	moved := header(t) + `
		resource "slipway_pool" "b" {
			name   = "new"
			shared = true
		}
		resource "slipway_environment" "beta" {
			name  = "beta"
			pools = [slipway_pool.b.name]
		}
`
	w.write(moved + "resource \"slipway_pool\" \"a\" {\nname = \"old\"\nshared = true\n}")
	w.apply()
	w.write(moved)
	contains(t, w.apply(), "0 added, 0 changed, 1 destroyed")
}

func TestOrdinaryReplacements(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + tenantWithPool + `
		resource "slipway_variable" "region" {
			tenant = slipway_tenant.shop.id
			name   = "REGION"
			value  = "north"
		}
		resource "slipway_policy" "own" {
			tenant = slipway_tenant.shop.name
			name   = "own"
			text   = "{policy: own, promote: {approvals: 1}}"
		}
`)
	w.apply()
	w.edit(`"REGION"`, `"region"`)
	contains(t, w.tofu("apply", "-auto-approve", "-replace=slipway_secret.db"), "2 added, 0 changed, 2 destroyed")

	w.edit(`{ name = "shop" }`, `{ name = "store" }`)
	w.apply()
	w.expectPlan(nil)
	for command, want := range map[string]string{"secret ls": "db-url", "var ls": "north", "policy ls": "own"} {
		contains(t, f.cli(strings.Fields(command+" -t store")...), want)
	}

	w.write(header(t) + `
		resource "slipway_variable" "twice" {
			count  = 2
			tenant = "default"
			name   = "SAME"
			value  = count.index
		}`)
	contains(t, w.fails("plan"), "another resource of this plan creates the same object")
}
