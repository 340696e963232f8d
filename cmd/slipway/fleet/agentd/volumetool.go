package agentd

import (
	"context"
	"fmt"
	"os"

	"github.com/slipway-ci/slipway/shared/data/pauseguard"
	"github.com/slipway-ci/slipway/shared/data/volumesync"
)

// MaybeGuardPause runs the guard of a paused container and exits if an agent has started the binary for that.
func MaybeGuardPause() {
	if len(os.Args) != 4 || os.Args[1] != pauseguard.Verb {
		return
	}
	if err := pauseguard.Serve(context.Background(), os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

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
