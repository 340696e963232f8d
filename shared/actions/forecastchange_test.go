package actions

import (
	"cmp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/spec"
)

func TestRunsForChange(t *testing.T) {
	t.Parallel()
	abbreviations := strings.NewReplacer("MAKE", "runs-on: ubuntu-latest, steps: [run: make]")
	library := spec.IncludeFunc(func(file spec.Include) ([]byte, error) {
		if file.File == "/"+LockPath {
			return nil, ErrNoFile
		}
		return []byte(`{on: workflow_call, jobs: {in: {if: github.ref_name == 'main', runs-on: ubuntu-latest, steps: [run: make]}}}`), nil
	})
	for name, c := range map[string]struct {
		on, jobs string
		want     bool
	}{
		"any push":                     {on: "push", want: true},
		"any pull request":             {on: "pull_request", want: true},
		"pushes to the default branch": {on: "{push: {branches: [main]}}"},
		"pushes to the other branches": {on: "{push: {branches-ignore: [main]}}", want: true},
		"tags":                         {on: "{push: {tags: ['*']}}"},
		"manual starts":                {on: "workflow_dispatch"},
		"pull requests to the base":    {on: "{pull_request: {branches: ['ma[a-z]+']}}", want: true},
		"pull requests to another":     {on: "{pull_request: {branches: [production]}}"},
		"closed pull requests":         {on: "{pull_request: {types: [closed, labeled]}}"},
		"path filter":                  {on: "{pull_request: {paths: [src/**]}}", want: true},
		"invalid file":                 {on: "push", jobs: "a: {}"},
		"another system":               {on: "push", jobs: "a: {runs-on: macos-15, steps: [run: make]}"},
		"behind another system":        {on: "push", jobs: "a: {runs-on: macos-15, steps: [run: make]}, b: {needs: a, MAKE}", want: true},
		"needs GitHub":                 {on: "push", jobs: "a: {runs-on: ubuntu-latest, steps: [uses: github/codeql-action/init@v3]}"},
		"deployment and its successor": {on: "push", jobs: "a: {environment: live, MAKE}, b: {needs: a, MAKE}"},
		"tests before a deployment":    {on: "push", jobs: "a: {MAKE}, b: {needs: a, environment: live, MAKE}", want: true},
		"job for the default branch":   {on: "[push, pull_request]", jobs: "a: {if: github.ref == 'refs/heads/main', MAKE}"},
		"called for that branch":       {on: "push", jobs: "a: {uses: ./.github/workflows/lib.yml}"},
		"job for the filtered event":   {on: "{push: {branches: [main]}, pull_request: }", jobs: "a: {if: github.event_name == 'push', MAKE}"},
		"job for the second event":     {on: "[push, pull_request]", jobs: "a: {if: github.event_name == 'push', MAKE}", want: true},
	} {
		t.Run(name, func(t *testing.T) {
			src := "on: " + c.on + "\njobs: {" + abbreviations.Replace(cmp.Or(c.jobs, "a: {MAKE}")) + "}"
			f := Predict([]byte(src), spec.Options{File: "ci.yml", Include: library})
			if (f.Error != "") != (name == "invalid file") {
				t.Fatalf("the error is %q", f.Error)
			}
			got := f.RunsForChange("topic", "main")
			if got != c.want {
				t.Errorf("got %t", got)
			}
		})
	}
}
