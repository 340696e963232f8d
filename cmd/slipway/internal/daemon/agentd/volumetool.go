package agentd

import (
	"fmt"
	"os"

	"github.com/slipway-ci/slipway/internal/volumesync"
)

// MaybeServeVolume runs the volume tool and exits if an agent has started the binary for that.
func MaybeServeVolume() {
	if len(os.Args) != 3 || os.Args[1] != volumesync.Verb {
		return
	}
	if err := volumesync.Serve(os.Args[2], "/", os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
