package dev

import (
	"log/slog"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A fleet waits for an engine that does not answer where something says that there is one.
func TestExpectsEngine(t *testing.T) {
	dir := t.TempDir()
	for host, want := range map[string]bool{
		"unix://" + filepath.Join(dir, "later.sock"): true,
		"": unix.Access("/var/run/docker.sock", unix.W_OK) == nil,
	} {
		t.Setenv("DOCKER_HOST", host)
		if got, err := expectsEngine(dir, slog.New(slog.DiscardHandler)); err != nil || got != want {
			t.Errorf("DOCKER_HOST=%s: %t, %v", host, got, err)
		}
	}
}
