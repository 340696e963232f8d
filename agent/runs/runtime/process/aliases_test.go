package process_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/process"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestAliasOutlastsTheWorkspaceAtItsPath(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	top := t.TempDir()
	own := filepath.Join(top, "tenant", "ci", "test")
	alias := filepath.Join(top, "tenant", "ci", "install")
	absent := filepath.Join(top, "other-host", "ci", "install")
	err := errors.Join(os.MkdirAll(own, 0o755), os.MkdirAll(alias, 0o755))
	if err != nil {
		t.Fatal(err)
	}
	r := open(t, process.Config{Root: root(t)})
	h := start(t, r, runtime.Spec{
		Attempt: "aliased", Dir: t.TempDir(), WorkDir: own,
		Aliases: []runtime.Mount{{Source: own, Target: absent}, {Source: own, Target: alias}},
		Script:  "until [ -e file ]; do sleep 0.01; done; cat " + alias + "/file",
	})

	err = errors.Join(
		os.Remove(alias), os.Mkdir(alias, 0o755), os.WriteFile(filepath.Join(alias, "file"), []byte("another run's"), 0o644),
		os.WriteFile(filepath.Join(own, "new"), []byte("the step's own"), 0o644), os.Rename(filepath.Join(own, "new"), filepath.Join(own, "file")),
	)
	if err != nil {
		t.Fatal(err)
	}
	out, _ := finish(t, r, h)
	if !strings.Contains(out, "the step's own") {
		t.Errorf("the step has read %q", out)
	}
}
