package dev

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

func TestFindEngine(t *testing.T) {
	dir := t.TempDir()
	socket := filepath.Join(dir, "desktop.sock")
	err := os.WriteFile(socket, nil, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		variable, client string // DOCKER_HOST, and the script of the program docker
		wantHost         string
		wantEngine       bool
		wantWarning      string
	}{
		"a context":           {client: "echo unix://" + socket, wantHost: "unix://" + socket, wantEngine: true},
		"the variable wins":   {variable: "unix://" + socket, client: "echo ssh://other", wantHost: "unix://" + socket, wantEngine: true},
		"an engine is late":   {variable: "unix:///later.sock", wantHost: "unix:///later.sock", wantEngine: true, wantWarning: "no Docker engine at /later.sock"},
		"a remote context":    {client: "echo ssh://other", wantHost: "ssh://other", wantWarning: "not a local socket"},
		"a context is broken": {client: "echo not found >&2; exit 1", wantWarning: "Docker context: not found"},
	} {
		t.Run(name, func(t *testing.T) {
			err := os.WriteFile(filepath.Join(dir, "docker"), []byte("#!/bin/sh\n"+c.client+"\n"), 0o755)
			if err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir)
			t.Setenv("DOCKER_HOST", c.variable)
			var said strings.Builder
			f := &devFleet{cli: &cli.Env{Err: &said}, data: &devData{dir: dir}, log: slog.New(slog.DiscardHandler)}
			err = f.findEngine(t.Context())
			host := os.Getenv("DOCKER_HOST")
			if err != nil || f.docker != c.wantEngine || host != c.wantHost {
				t.Errorf("engine: %t at %q, %v", f.docker, host, err)
			}
			if !strings.Contains(said.String(), c.wantWarning) || (said.Len() > 0) != (c.wantWarning != "") {
				t.Errorf("it says %q", said.String())
			}
		})
	}
}
