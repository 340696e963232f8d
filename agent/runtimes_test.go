package agent

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/stepinit/embedded"
)

func TestProcessStepsUseTheEmbeddedInit(t *testing.T) {
	// Not parallel, for the reason in TestInitThatDoesNotWork.
	dir := t.TempDir()
	got := processInit(t.Context(), Config{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	want, err := embedded.Extract(dir) // empty in a build without make
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("the init is %q, want %q; error %v", got, want, err)
	}
}

// Only a slipway-init of this version is accepted as a step's PID 1.
func TestInitThatDoesNotWork(t *testing.T) {
	// Not parallel, because a starting agent reaps any existing child processes.
	path := t.TempDir() + "/init"
	for program, want := range map[string]string{"#!/bin/sh\nexit 2\n": "exit status 2", "no program": "exec format error", "#!/bin/sh\n[ $1 = speaks ] || exit 126\n": "", "#!/bin/sh\nexit 126\n": "another version"} {
		if err := os.WriteFile(path, []byte(program), 0o755); err != nil {
			t.Fatal(err)
		}
		err := checkInit(t.Context(), path)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", program, err, want)
		}
	}
}
