package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestWhatCountsForABadge(t *testing.T) {
	t.Parallel()
	repo := &ci.Repo{ID: "link", DefaultBranch: "main"}
	x := &tx{t: &tables{level: RaiseLevel{Level: Level}}}
	for name, edit := range map[string]func(*ci.Run){
		"":                             func(*ci.Run) {},
		"submitted by a client":        func(r *ci.Run) { r.Trigger = nil },
		"another link":                 func(r *ci.Run) { r.Trigger.Repo = "other" },
		"a pull request from main":     func(r *ci.Run) { r.Trigger.PullRequest = 1 },
		"a fork":                       func(r *ci.Run) { r.Trust = ci.TrustUntrusted },
		"started by a pull request":    func(r *ci.Run) { r.Trust = ci.TrustMember },
		"a tag that is called main":    func(r *ci.Run) { r.Source.Ref = "refs/tags/main" },
		"a verification":               func(r *ci.Run) { r.Trigger.Promotion = &ci.PromotionRun{} },
		"a parameter":                  func(r *ci.Run) { r.Manual = []ci.ManualInput{{Kind: ci.InputParams}} },
		"only some steps":              func(r *ci.Run) { r.Only = []string{"lint"} },
		"a run that has not finished ": func(r *ci.Run) { r.State = ci.RunRunning },
	} {
		r := &ci.Run{
			Workflow: &ci.Workflow{}, Trigger: &ci.Trigger{Repo: "link"}, Trust: ci.TrustProtected, State: ci.RunFailed,
			Source: ci.Source{Ref: "refs/heads/main", Branch: "main"},
		}
		if edit(r); x.countsForBadge(repo, r) != (name == "") {
			t.Errorf("%q: counts is %t", name, name != "")
		}
	}
}
