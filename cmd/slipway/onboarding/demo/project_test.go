package demo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/spec"
)

// A mistake in a workflow must show before a fleet is started for it.
func TestWorkflowsHaveWhatTheDemoUses(t *testing.T) {
	t.Parallel()
	clone, err := findClone()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []project{exampleProject, selfProject} {
		file := filepath.Join(clone, p.source, ".slipway", p.workflow+".yaml")
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		w, problems := spec.Parse(text, spec.Options{File: file})
		if w == nil || len(problems) > 0 {
			t.Fatalf("%s has problems:\n%v", file, problems)
		}
		for _, id := range []string{"build", "test", "signoff", p.retryStep} {
			if w.Step(id) == nil {
				t.Errorf("%s has no step %q", file, id)
			}
		}
	}
}

func TestNewRepositoryIgnoresTheUsersGitConfig(t *testing.T) {
	home := t.TempDir()
	config := "[commit]\ngpgsign = true\n[gpg]\nprogram = false\n[init]\ndefaultBranch = trunk\n"
	if err := os.WriteFile(filepath.Join(home, ".gitconfig"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", home)
	clone, err := findClone()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "hello")
	if err := newRepository(t.Context(), filepath.Join(clone, exampleProject.source), dir); err != nil {
		t.Fatal(err)
	}
	tree, err := worktree.Read(t.Context(), dir, "")
	if err != nil || tree == nil || tree.Branch != "main" {
		t.Fatalf("got %+v, %v", tree, err)
	}
	dirty, err := tree.IsDirty(t.Context())
	if err != nil || dirty {
		t.Fatalf("dirty is %t, %v", dirty, err)
	}
	if _, err := tree.FindWorkflow(t.Context(), exampleProject.workflow, false); err != nil {
		t.Error(err)
	}
}

func TestOutsideAClone(t *testing.T) {
	t.Chdir(t.TempDir())
	if _, err := findClone(); err == nil || !strings.Contains(err.Error(), "run it in a clone") {
		t.Errorf("got %v", err)
	}
}

func TestPushedRunsGetTheDemosParameters(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join("../../../..", exampleProject.source, ".slipway", exampleProject.workflow+".yaml"))
	if err == nil {
		text, err = withDefaults(text, []string{"signoff=missing", "executor=process", "image=" + stepImage})
	}
	if err != nil {
		t.Fatal(err)
	}
	w, problems := spec.Parse(text, spec.Options{})
	if w == nil || w.On == nil || w.On.Push == nil {
		t.Fatalf("a push does not start the workflow: %v", problems)
	}
	got, err := spec.Params(w, nil)
	if err != nil || got["signoff"] != "missing" || got["executor"] != "process" || got["image"] != stepImage {
		t.Errorf("parameters %v, %v", got, err)
	}
}
