package state

import (
	"reflect"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestWithoutOptional(t *testing.T) {
	t.Parallel()
	advance := func(local bool, repo string) *AdvanceRepo {
		listener := ci.RepoListener{File: "a", On: ci.WorkflowTrigger{Workflow: "w", Repo: repo}, Local: local}
		return &AdvanceRepo{Automation: &Automation{Listeners: []ci.RepoListener{listener}}}
	}
	op := advance(true, "")
	if got := WithoutOptional(op, 3); !reflect.DeepEqual(got, advance(false, "")) || Needs(got) != 3 {
		t.Errorf("at level 3: %+v", got)
	}
	if !reflect.DeepEqual(op, advance(true, "")) {
		t.Error("the original was changed")
	}
	if got := WithoutOptional(op, 4); !reflect.DeepEqual(got, op) {
		t.Errorf("at level 4: %+v", got)
	}
	if got := WithoutOptional(advance(true, "acme/api"), 3); !reflect.DeepEqual(got, advance(false, "acme/api")) || Needs(got) != 4 {
		t.Errorf("a required field was dropped: %+v", got)
	}
}
