package stepinit

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/stepupload"
)

// withTools appends the step's tools directory to its PATH. Only the init knows
// the PATH of an image. A `slipway` of the image's own comes first.
func withTools(env []string) []string {
	dir, at := "", -1
	for i, kv := range env {
		if v, ok := strings.CutPrefix(kv, stepupload.ToolsEnv+"="); ok {
			dir = v
		} else if strings.HasPrefix(kv, "PATH=") {
			at = i
		}
	}
	if dir == "" || at < 0 {
		return env
	}
	env = slices.Clone(env)
	env[at] += ":" + dir
	return env
}

// tool runs the init as the `slipway` command of a container.
func tool(args []string) int {
	if len(args) < 2 || len(args) > 3 || args[0] != "step" || args[1] != "upload" {
		fmt.Fprintln(os.Stderr, "usage: slipway step upload [FILE]\n\nOther commands need the full slipway CLI in the step's image.")
		return 2
	}
	if err := stepupload.Upload(strings.Join(args[2:], ""), os.Stdin, os.Getenv); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return 2
	}
	return 0
}
