package stepinit

import (
	"os"
	"os/signal"
	"runtime"

	"golang.org/x/sys/unix"
)

// PauseVerb is the only argument of an init that holds a container open and does
// nothing: steps join its network.
const PauseVerb = "pause"

// DeleteVerb has an init delete the folder of its second argument: as root of a container it
// can delete what steps have left as root, for an agent that is somebody else.
const DeleteVerb = "delete"

// SpeaksVerb asks an init, by the second argument, whether it is of this Protocol: it
// ends with 0 then. One that may be of another version is asked before it is used.
const (
	SpeaksVerb = "speaks"
	Protocol   = "9" // counts the changes of Pid1's options and of the verbs
)

// Pause waits until it is asked to end. As pid 1 it needs a handler for what
// shall end it.
func Pause() {
	runtime.GOMAXPROCS(1)
	takeName()
	over := make(chan os.Signal, 1)
	signal.Notify(over, unix.SIGTERM, unix.SIGINT, unix.SIGQUIT)
	<-over
}
