package provenance

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const image = ci.RegistryHost + "/shop/web@sha256:aa"

func builtRun() *ci.Run {
	passed := func(id string, outputs map[string]string) *ci.StepRun {
		at := &ci.Attempt{ID: ci.AttemptID(id), Agent: "a1", ImageDigest: "alpine@sha256:cc", StartedAt: time.Unix(60, 0), FinishedAt: time.Unix(90, 0)}
		return &ci.StepRun{ID: id, State: ci.StepPassed, Result: at.ID, Attempts: []*ci.Attempt{at}, Outputs: outputs}
	}
	return &ci.Run{
		ID: "run1", Tenant: "shop", Trust: ci.TrustProtected,
		Source:  ci.Source{Repo: "https://ada:hunter2@git.example.com/shop.git", SHA: "abc", Ref: "refs/heads/main"},
		Trigger: &ci.Trigger{Event: ci.OnPush, File: ".slipway/test.yaml"},
		Workflow: &ci.Workflow{Name: "test", Steps: []ci.Step{{ID: "script"}, {ID: "image", Executor: ci.ExecutorDocker, Build: &ci.Build{
			Context: ".", Args: map[string]string{"SHA": "${{ run.sha }}"}, Secrets: []string{"npm"},
		}}}},
		Steps: []*ci.StepRun{
			passed("script", map[string]string{"copy": image, "other": "ghcr.io/acme/api@sha256:dd\n"}),
			passed("image", map[string]string{ci.BuildOutputRef: image, ci.BuildOutputBases: "docker.io/library/node:22@sha256:bb"}),
		},
	}
}

func statementOf(t *testing.T, run *ci.Run, image string) (s statement, text string) {
	t.Helper()
	r := &service.Release{Service: "web", Number: 3, Tenant: "shop", Image: image, Digest: image}
	if run != nil {
		r.Provenance = Record(run, image, func(ci.AgentID) string { return "host-1" })
	}
	data, err := Statement(r, nil, "https://ci.example.com")
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s, string(data)
}

func TestStatementOfABuild(t *testing.T) {
	t.Parallel()
	s, text := statementOf(t, builtRun(), image)
	def := s.Predicate.BuildDefinition
	if want := []resource{{Name: ci.RegistryHost + "/shop/web", Digest: map[string]string{"sha256": "aa"}}}; !cmp.Equal(s.Subject, want) {
		t.Errorf("subject %v, want %v", s.Subject, want)
	}
	got := def.ExternalParameters
	if got.Step != "image" || got.Ref != "refs/heads/main" || got.Args["SHA"] != "abc" || got.Dockerfile != "Dockerfile" || got.Secrets[0] != "npm" {
		t.Errorf("wrong parameters: %+v", got)
	}
	if deps := def.ResolvedDependencies; len(deps) != 2 || deps[0].Digest["gitCommit"] != "abc" || deps[1].Digest["sha256"] != "bb" {
		t.Errorf("wrong dependencies: %+v", deps)
	}
	if !strings.HasSuffix(def.BuildType, "#build-v1") || def.InternalParameters.Agent != "host-1" || strings.Contains(text, "hunter2") {
		t.Errorf("wrong statement: %s", text)
	}
}

func TestStatementClaimsOnlyWhatTheServerKnows(t *testing.T) {
	t.Parallel()
	uploaded := builtRun()
	uploaded.Trigger, uploaded.Trust, uploaded.Source.Archive = nil, ci.TrustMember, "ee"
	if _, text := statementOf(t, uploaded, image); strings.Contains(text, "git.example.com") || strings.Contains(text, "refs/heads") ||
		!strings.Contains(text, `"sha256":"ee"`) {
		t.Errorf("an upload passes for a commit: %s", text)
	}
	if s, text := statementOf(t, builtRun(), "ghcr.io/acme/api@sha256:dd"); s.Predicate.BuildDefinition.ExternalParameters.Step != "script" ||
		!strings.Contains(text, "#workflow-v1") || !strings.Contains(text, `"sha256":"cc"`) {
		t.Errorf("a script's image passes for a build: %s", text)
	}
	if _, text := statementOf(t, nil, image); !strings.Contains(text, "#supplied-v1") || strings.Contains(text, "resolvedDependencies") {
		t.Errorf("a supplied image has a source: %s", text)
	}
}

func TestStatementNeedsADigest(t *testing.T) {
	t.Parallel()
	for _, r := range []*service.Release{{Image: "nginx:1"}, {}} {
		if _, err := Statement(r, nil, ""); ci.KindOf(err) != ci.Conflict {
			t.Errorf("%+v: got %v, want a conflict", r, err)
		}
	}
}

func TestLongValuesAreStoredAsDigests(t *testing.T) {
	t.Parallel()
	got := bounded(map[string]string{"short": "a", "long": strings.Repeat("a", maxValue+1)})
	if got["short"] != "a" || !strings.HasPrefix(got["long"], "sha256:") {
		t.Errorf("got %v", got)
	}
}
