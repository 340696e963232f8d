package stepinit

import (
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/slipway-ci/slipway/agent/runs/toolclient"
)

// withToolCaches returns the step's environment with the settings of its tool caches, and warnings for its log.
func withToolCaches(spec Spec) (env []string, warnings string) {
	return toolclient.Configure(toolclient.Step{Env: spec.Env, Dir: spec.Dir})
}

// serveGoCache runs the init as a GOCACHEPROG. It only passes messages on, so one thread that polls its
// input and the gateway saves a wake-up for each of them.
func serveGoCache(verb, socket, hits, scratch string) error {
	// The go command survives these signals to its process group, but fails if its helper exits first.
	signal.Ignore(syscall.SIGINT, syscall.SIGQUIT)
	runtime.GOMAXPROCS(1)
	_ = syscall.SetNonblock(0, true) // a blocking input is only slower
	return toolclient.ServeGo(os.NewFile(0, "stdin"), os.Stdout, verb, socket, hits, scratch)
}
