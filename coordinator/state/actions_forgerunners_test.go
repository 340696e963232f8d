package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

var servedKey = ci.LabelKey{Forge: "served", Scope: "acme", Label: "slipway"}

func forgeRunnerOps(t *testing.T) []Op {
	label := ci.ServedLabel{
		Key: servedKey, Tenant: "shop", Image: "i", RunnerImage: "r", Max: 2, Queue: "q", Tags: map[string]string{"a": "b"},
		Resources: ci.Resources{Pids: 1}, Webhook: "https://ci.test/old", WebhookStale: true,
	}
	hash, parts, err := PackWorkflow(label.Workflow(ci.ForgeGitea))
	if err != nil {
		t.Fatal(err)
	}
	return []Op{
		&PutForge{Forge: ci.Forge{Name: servedKey.Forge, Kind: ci.ForgeGitea}},
		&ServeLabel{Label: label},
		&SetLabelWebhook{Key: servedKey, URL: "https://ci.test/new"},
		&HintJob{Forge: servedKey.Forge, Repo: "acme/app", Job: 7},
		&ServeLabel{Label: ci.ServedLabel{Key: ci.LabelKey{Forge: servedKey.Forge, Scope: "acme", Label: "old"}, Tenant: "shop", Max: 1}},
		&UnserveLabel{Key: ci.LabelKey{Forge: servedKey.Forge, Scope: "acme", Label: "old"}},
		&ForgetRunner{Run: "01gone"},
		&parts[0],
		&CreateRun{Run: ci.Run{ID: "01runner", Tenant: "shop", WorkflowHash: hash, Trust: ci.TrustUntrusted}},
		&RegisterRunner{Run: "01runner", Attempt: "a", Registration: 3, Credential: ci.Sealed{Key: "k", Data: []byte("d")}},
		&SetRunnerJob{Run: "01runner", Job: ci.ForgeJob{ID: 7, Repo: "acme/app", Name: "test", URL: "https://git.test/7"}},
		&StopRunner{Run: "01runner", Deregistered: 3, Reason: ci.ReasonRunnerIdle, Note: "n"},
	}
}

// The forge chooses the runner, so a job that two labels cover would go to either tenant.
func TestAJobHasOneServedLabel(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
	w.must(&PutForge{Forge: ci.Forge{Name: servedKey.Forge, Kind: ci.ForgeGitHub}})
	w.must(&ServeLabel{Label: ci.ServedLabel{Key: servedKey, Tenant: "shop", Max: 1}})
	for _, c := range []struct {
		scope ci.RunnerScope
		label string
		want  ci.Kind
	}{{"acme", "slipway", ci.Conflict}, {"acme/app", "slipway", ci.Conflict}, {"acme", "a:b", ci.Invalid}, {"acme", "Large", ci.Invalid}} {
		err := CheckServedLabel(w.s.View(), &ci.ServedLabel{Key: ci.LabelKey{Forge: servedKey.Forge, Scope: c.scope, Label: c.label}, Tenant: "bank", Max: 1})
		if ci.KindOf(err) != c.want {
			t.Errorf("label %s of %s: %v", c.label, c.scope, err)
		}
	}
	w.must(&ServeLabel{Label: ci.ServedLabel{Key: ci.LabelKey{Forge: servedKey.Forge, Scope: "acme-labs", Label: "slipway"}, Tenant: "bank", Max: 1}})
}
