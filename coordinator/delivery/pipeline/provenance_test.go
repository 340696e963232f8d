package pipeline

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestAUsersReleaseGainsNoTrustFromItsBuild(t *testing.T) {
	t.Parallel()
	const image = ci.RegistryHost + "/shop/web@sha256:aa"
	v := state.New().View()
	run := &ci.Run{
		ID: "run1", Tenant: "shop", Trust: ci.TrustProtected, Source: ci.Source{SHA: "abc"}, Trigger: &ci.Trigger{Repo: "link"},
		Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "image", Executor: ci.ExecutorDocker, Build: &ci.Build{Context: "."}}}},
		Steps: []*ci.StepRun{{
			ID: "image", State: ci.StepPassed, Result: "a", Attempts: []*ci.Attempt{{ID: "a"}}, Outputs: map[string]string{"ref": image},
		}},
	}
	run.Workflow.Name, run.Number, run.Change = "ci", 7, &ci.Change{Subject: "Fix a typo", Verified: true}
	r, err := BuiltIn(v, &service.Release{Tenant: "shop", Image: image}, run)
	if err != nil {
		t.Fatal(err)
	}
	if r.Provenance.Run != run.ID || r.Trust != ci.TrustMember || r.Run != "" || r.Repo != "" || r.Source != (ci.Source{}) {
		t.Errorf("got %+v", r)
	}
	if r.RunName != "ci#7" || *r.Change != (ci.Change{Subject: "Fix a typo"}) {
		t.Errorf("a user's service file gets the run %q and the change %+v, which must not be verified", r.RunName, r.Change)
	}
	for _, other := range []*service.Release{{Tenant: "shop", Image: image + "b"}, {Tenant: "bank", Image: image}} {
		if _, err := BuiltIn(v, other, run); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%+v: got %v", other, err)
		}
	}
	if _, err := NewRelease(v, "bank", &service.File{}, image, ""); ci.KindOf(err) != ci.Invalid {
		t.Errorf("another tenant's image: got %v", err)
	}
}
