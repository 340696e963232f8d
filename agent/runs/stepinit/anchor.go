package stepinit

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// AnchorVerb is PauseVerb in the network namespace whose file is the second argument.
const AnchorVerb = "anchor"

// anchor returns only with an error. Its container must have no-new-privileges, or root would regain its capabilities.
func anchor(namespace string) error {
	// Both changes apply to one thread, which exec makes the only one.
	runtime.LockOSThread()
	fd, err := unix.Open(namespace, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Setns(fd, unix.CLONE_NEWNET)
	}
	if err != nil {
		return fmt.Errorf("cannot enter the network namespace: %w", err)
	}
	var none [2]unix.CapUserData
	err = unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
	if err != nil {
		return fmt.Errorf("cannot drop the capabilities: %w", err)
	}
	return unix.Exec(os.Args[0], []string{os.Args[0], PauseVerb}, os.Environ())
}
