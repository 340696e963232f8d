package ci

import (
	"strings"
	"testing"
)

func TestNamesWorkflow(t *testing.T) {
	t.Parallel()
	r := &Repo{Workflows: []RepoWorkflow{
		{"api/.slipway/ci.yaml", "ci"},
		{"api/.github/workflows/ci.yml", "CI"},
		{"api/.github/workflows/build.yml", "Build"},
		{"api/.gitea/workflows/build.yml", "Build"},
	}}
	for name, want := range map[string]string{
		"ci": "api/.slipway/ci.yaml", "CI": "api/.github/workflows/ci.yml", ".github/workflows/ci.yml": "api/.github/workflows/ci.yml",
		"build": "api/.github/workflows/build.yml", ".gitea/workflows/build.yml": "api/.gitea/workflows/build.yml", "other": "",
	} {
		var got []string
		for _, w := range r.Workflows {
			if r.NamesWorkflow(name, w) {
				got = append(got, w.File)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s names %v, want %s", name, got, want)
		}
	}
}
