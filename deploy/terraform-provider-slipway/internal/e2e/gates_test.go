//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

const gatedConfig = `
	resource "slipway_environment" "live" {
		name = "live"
		tier = "production"
	}
	resource "slipway_policy" "gate" {
		name = "gate-old"
		text = "{policy: gate-old, applies: {tier: production}, promote: {approvals: 1}}"
	}`

// deploy requests a promotion of a service without instances to the environment live.
func (f *fleet) deploy(service string) {
	f.t.Helper()
	image := strings.TrimPrefix(f.outside.URL, "http://") + "/image@sha256:" + strings.Repeat("0", 64)
	f.pipe("{service: "+service+", deploy: {replicas: 0}}", "deploy", "live", "-f", "-", "--image", image)
}

func (f *fleet) expectWaiting() {
	f.t.Helper()
	contains(f.t, f.cli("promotion", "ls", "-o", "json"), `"state": "waiting"`)
}

func TestPlanKeepsAPromotionWaiting(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	config := header(t) + gatedConfig
	w := f.newWorkspace(config)
	w.apply()
	w.tofu("plan", "-destroy", "-target=slipway_policy.gate", "-out=early.plan")
	contains(t, w.fails("plan", "-replace=slipway_policy.gate"), "a promotion that arrives in between")
	f.deploy("api")
	f.expectWaiting()
	const refusal = "no longer waits for: 0 of 1 approvals"
	contains(t, w.fails("apply", "early.plan"), refusal)

	for name, edit := range map[string][]string{
		"a weaker rule":           {"approvals: 1", "soak: 1h"},
		"a narrower scope":        {"tier: production}", "tier: staging}"},
		"another tier":            {`tier = "production"`, `tier = "staging"`},
		"a new name and label":    {"gate-old", "gate-new", `"slipway_policy" "gate"`, `"slipway_policy" "other"`},
		"a new name without rule": {"gate-old", "gate-new", "promote: {approvals: 1}", "review: {approvals: 1}"},
		"a removal":               {`name = "gate-old"`, "count = 0\nname = \"gate-old\""},
	} {
		t.Run(name, func(t *testing.T) {
			w := w.in(t)
			w.write(config)
			w.edit(edit...)
			contains(t, w.asViewer().fails("plan"), refusal, "make the change with the CLI")
		})
	}

	w.write(strings.ReplaceAll(config, "gate-old", "gate-new"))
	contains(t, w.apply(), "0 added, 1 changed, 0 destroyed")
	w.expectPlan(nil)
	policies := f.cli("policy", "ls")
	if strings.Contains(policies, "gate-old") || !strings.Contains(policies, "gate-new") {
		t.Errorf("want only the new policy:\n%s", policies)
	}
	f.expectWaiting()
}

func TestEditsThatDropAGateOnlyTogether(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + strings.Replace(gatedConfig, "tier: production}", "tier: [production, staging]}", 1))
	w.apply()
	f.deploy("api")
	f.expectWaiting()
	w.edit("[production, staging]", "production")
	w.tofu("plan")
	w.edit(`tier = "production"`, `tier = "staging"`)
	contains(t, w.fails("apply", "-auto-approve"), "together with the plan's other changes", "no longer waits for: 0 of 1 approvals")
	f.expectWaiting()
}

func TestPolicyOfAServiceIsRemovedDeliberately(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	withoutPolicy, _, _ := strings.Cut(gatedConfig, `resource "slipway_policy"`)
	w := f.newWorkspace(header(t) + withoutPolicy)
	w.apply()
	f.deploy("api")
	eventually(t, "the service exists", func() bool { return strings.Contains(f.cli("service", "ls"), "live") })
	w.write(header(t) + gatedConfig)
	w.apply()
	w.edit("approvals: 1", "approvals: 2")
	w.apply()

	w.write(header(t) + withoutPolicy)
	contains(t, w.fails("apply", "-auto-approve"), "service live/api: cluster policy gate-old v2 no longer guards its promotions")
	contains(t, f.cli("policy", "ls"), "gate-old")
	f.script("policy rm gate-old")
	w.expectPlan(nil)
}
