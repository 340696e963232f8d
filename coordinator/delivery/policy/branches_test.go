package policy

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestBranchPatterns(t *testing.T) {
	for _, c := range []struct {
		pattern, branch string
		autoMerge, want bool
	}{
		{"release/*", "release/1/fix", false, true},
		{"release/*", "release/1/fix", true, true},
		{"v[0-9]+", "v12", false, true},
		{"v[0-9]+", "v12", true, false},
		{"release/", "release/1", false, true},
		{"release/", "main", false, false},
	} {
		p := &policy.Policy{Applies: policy.Scope{Branches: []string{c.pattern}}, Review: &policy.Review{AutoMerge: &c.autoMerge}}
		if got := len(ReviewPolicies([]*policy.Policy{p}, Target{Branch: c.branch})) > 0; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
