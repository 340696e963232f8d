package main

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/testkit/script"
)

func TestMain(m *testing.M) {
	stepinit.MaybeMain() // fleets of these tests start this binary as the parent of steps
	testscript.Main(m, map[string]func(){"slipway": main})
}

// TestScripts runs testdata/script: the real command line, without a server.
func TestScripts(t *testing.T) {
	t.Parallel()
	script.Run(t, nil)
}
