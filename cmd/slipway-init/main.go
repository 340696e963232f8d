// Slipway-init is the parent of a step's processes; package stepinit tells what
// it does. An agent starts it as `slipway-init run` and writes the folder of a step to
// its standard input; in a step's container it is started as `slipway-init exec
// [OPTIONS] -- COMMAND`, in one that only holds a network as `slipway-init pause`, and in one
// that deletes what another left, gives it to the agent, or tells whether it reaches an
// address, as `slipway-init delete FOLDER`, `give FOLDER` or `reach ADDRESS`.
// `slipway-init open-files` prints a container's hard limit of open files.
package main

import (
	"os"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

func main() { os.Exit(stepinit.Command(os.Args[1:])) }
