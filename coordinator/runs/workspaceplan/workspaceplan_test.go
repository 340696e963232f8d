package workspaceplan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// builtRun has a fresh step, one that has left a workspace, and one that is about to continue it.
func builtRun(trust ci.Trust) *ci.Run {
	built := &ci.Attempt{
		ID: "built", Fence: 1, Trust: trust, State: ci.AttemptSucceeded,
		Caches: []ci.CacheResult{{Path: ci.WorkspaceCachePath, Name: "name", Version: "version"}},
	}
	return &ci.Run{
		ID: "run", Trust: trust, Source: ci.Source{Branch: "feature"},
		Workflow: &ci.Workflow{Steps: []ci.Step{
			{ID: "login"},
			{ID: "build", Needs: []string{"login"}, Workspace: ci.WorkspaceIncremental},
			{ID: "test", Needs: []string{"build"}, Workspace: ci.WorkspaceIncremental},
		}},
		Steps: []*ci.StepRun{{ID: "login"}, {ID: "build", Attempts: []*ci.Attempt{built}}, {ID: "test"}},
	}
}

func TestWorkspaceBetweenTrustLevels(t *testing.T) {
	t.Parallel()
	secret := []ci.SecretRef{{Name: "KEY"}}
	for name, c := range map[string]struct {
		from, to     ci.Trust
		edit         func(steps []ci.Step)
		masked, gets bool
	}{
		"to a branch":            {from: ci.TrustProtected, to: ci.TrustMember, gets: true},
		"to a fork":              {from: ci.TrustMember, to: ci.TrustUntrusted, gets: true},
		"to a protected attempt": {from: ci.TrustMember, to: ci.TrustProtected},
		"from a fork":            {from: ci.TrustUntrusted, to: ci.TrustMember},
		"a secret at one level":  {edit: func(s []ci.Step) { s[1].Secrets = secret }, gets: true},
		"a secret":               {from: ci.TrustProtected, edit: func(s []ci.Step) { s[1].Secrets = secret }},
		"an ancestor's secret":   {from: ci.TrustProtected, edit: func(s []ci.Step) { s[0].Secrets = secret }},
		"a masked value":         {from: ci.TrustProtected, masked: true},
		"one at the same level":  {masked: true, gets: true},
		"an ID token":            {from: ci.TrustProtected, edit: func(s []ci.Step) { s[1].IDTokens = []ci.IDToken{{}} }},
		"submodules":             {to: ci.TrustUntrusted, edit: func(s []ci.Step) { s[1].Checkout.Submodules = true }},
	} {
		r := builtRun(c.from)
		r.Step("build").Last().WorkspaceResult().Masked = c.masked
		if c.edit != nil {
			c.edit(r.Workflow.Steps)
		}
		left := Inheritance(state.New().View(), r, r.Workflow.Step("test"), &ci.Attempt{Fence: 2}, c.to)
		plan, err := left.WorkspacePlan()
		if err != nil {
			t.Fatal(err)
		}
		_, foreign := plan.Foreign["version"]
		if (left.Caches[0].Result.Lost == "") != c.gets || foreign != (c.gets && c.from != c.to) {
			t.Errorf("%s: the step inherits %+v, as a foreign version: %t", name, left.Caches[0].Result, foreign)
		}
	}
}

func TestWhatShipsIsBuiltClean(t *testing.T) {
	t.Parallel()
	deploy := func(condition string) func(*ci.Run) {
		return func(r *ci.Run) {
			r.Workflow.Steps[0].Deploy = &ci.DeployStep{}
			r.Workflow.Steps[0].If = condition
		}
	}
	for name, c := range map[string]struct {
		edit func(*ci.Run)
		want string
	}{
		"a protected run":          {func(r *ci.Run) { r.Trust = ci.TrustProtected }, "protected"},
		"the merge queue":          {func(r *ci.Run) { r.Source.Ref = ci.MergeTestRefPrefix + "queue/main" }, "merge queue"},
		"an environment":           {func(r *ci.Run) { r.Environment = "staging" }, "environment"},
		"a tag":                    {func(r *ci.Run) { r.Source.Tag = "v1" }, "tag"},
		"a skipped artifact":       {func(r *ci.Run) { r.Step("build").Last().Reason = ci.ReasonNeedsCleanBuild }, "may have had a wrong result"},
		"--no-cache":               {func(r *ci.Run) { r.NoCache = true }, "--no-cache"},
		"a deploy step":            {deploy(""), "step login of the run deploys"},
		"one that may yet deploy":  {deploy(`steps.test.state == "passed"`), "step login of the run deploys"},
		"one for another branch":   {deploy(`ref.branch == "main"`), "archived"},
		"a branch that only tests": {func(*ci.Run) {}, "archived"},
	} {
		r := builtRun(ci.TrustMember)
		r.EarlierRun = "earlier"
		c.edit(r)
		_, why := Earlier(state.New().View(), r, "build", r.Trust)
		if !strings.Contains(why, c.want) {
			t.Errorf("%s: the reason is %q, want %q", name, why, c.want)
		}
	}
}

func TestArtifactsOfDependentsDoNotReturn(t *testing.T) {
	t.Parallel()
	r := builtRun(ci.TrustMember)
	r.Workflow.Step("login").Artifacts = []ci.ArtifactSpec{{Paths: []string{"before"}}}
	r.Workflow.Step("build").Artifacts = []ci.ArtifactSpec{{Paths: []string{"build/app"}}}
	r.Workflow.Step("test").Artifacts = []ci.ArtifactSpec{{Paths: []string{"dist/${{ params.os }}.zip", "!${{ params.os }}", "!dist/a.zip"}}}
	got := fmt.Sprint(artifactsAfter("build", r, nil))
	if got != "[[build/app] [dist/**.zip !dist/a.zip]]" {
		t.Errorf("the patterns are %s", got)
	}
}
