//go:build e2e

package docker_test

import "testing"

// The runtime also works without an init and without sandboxes. Conformance tests that involve
// neither are skipped.
func TestE2EWithoutInit(t *testing.T) {
	t.Parallel()
	cfg := newConfig()
	cfg.Init = ""
	conformance(t, cfg, "environment", "stdin", "workdir", "argv", "shell", "memory limit", "pids limit", "usage", "start gate", "list", "leftovers",
		"exit codes", "stop a shell", "stop before start", "repeated calls", "remove what was given up")
}
