package stepinit

import (
	"os"
	"os/signal"
	"runtime"

	"golang.org/x/sys/unix"
)

// PauseVerb is the subcommand that only keeps a container running, so that steps can join its network.
const PauseVerb = "pause"

// DeleteVerb is the subcommand that deletes the directory in the second argument. It runs as root
// in a container, to remove files that a non-root agent cannot.
const DeleteVerb = "delete"

// SpeaksVerb is the version check: the init exits with 0 if the second argument equals its
// Protocol. The agent runs it before using an init that may be of another version.
const (
	SpeaksVerb = "speaks"
	Protocol   = "9" // increment when Pid1's options or the subcommands change
)

// Pause blocks until a termination signal arrives. It installs handlers because pid 1 receives no
// signals without them.
func Pause() {
	runtime.GOMAXPROCS(1)
	setProcessName()
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, unix.SIGTERM, unix.SIGINT, unix.SIGQUIT)
	<-stop
}
