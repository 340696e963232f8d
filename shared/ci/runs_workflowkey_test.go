package ci

import "testing"

func TestWhichRunsShareAWorkflow(t *testing.T) {
	const url, file = "https://git.example.com/acme/shop.git", ".slipway/ci.yaml"
	run := func(repo, file, name string) *Run {
		return &Run{Source: Source{Repo: repo}, File: file, Workflow: &Workflow{Name: name}, Change: &Change{Repo: "acme/shop"}}
	}
	pushed := &Run{Source: Source{Repo: url}, Trigger: &Trigger{File: file}, Workflow: &Workflow{Name: "ci"}}
	for name, c := range map[string]struct {
		a, b *Run
		same bool
	}{
		"a clone over SSH":           {pushed, run("ssh://git@git.example.com:2222/acme/shop", file, "ci"), true},
		"a new name":                 {pushed, run(url, file, "tests"), true},
		"an upload":                  {pushed, run("", file, "ci"), true},
		"a run without its file":     {pushed, run(url, "", "ci"), true},
		"another file with the name": {pushed, run(url, ".slipway/nightly.yaml", "ci"), false},
		"another host":               {pushed, run("https://github.com/acme/shop", file, "ci"), false},
		"another parent directory":   {run("/one/shop", file, "ci"), run("/two/shop", file, "ci"), false},
		"a path as a URL":            {run("/one/shop", file, "ci"), run("file:///one/shop/", file, "ci"), true},
	} {
		if c.a.WorkflowKey().Includes(c.b.WorkflowKey()) != c.same {
			t.Errorf("%s: the keys are %s and %s", name, c.a.WorkflowKey(), c.b.WorkflowKey())
		}
	}
}
