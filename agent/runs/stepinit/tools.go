package stepinit

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/runs/stepmask"
	"github.com/slipway-ci/slipway/shared/runs/stepupload"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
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

const toolUsage = `usage: slipway step upload [FILE]
       slipway step annotate [--style STYLE] [TEXT...]
       slipway step mask < VALUE
       slipway step split [--null] [--regexp | --glob-escape] [--allow-empty] [-o json]
                          [--list COMMAND | --glob PATTERN | TEST...]

Other commands need the full slipway CLI in the step's image.`

// tool runs the init as the `slipway` command of a container.
func tool(args []string) int {
	verb := strings.Join(args[:min(2, len(args))], " ")
	var err error
	switch {
	case verb == "step upload" && len(args) <= 3:
		err = stepupload.Upload(strings.Join(args[2:], ""), os.Stdin, os.Getenv)
	case verb == "step annotate":
		err = annotate(args[2:])
	case verb == "step mask":
		err = stepmask.Add(args[2:], os.Stdin, os.Getenv)
	case verb == "step split":
		err = splitTests(args[2:])
	default:
		fmt.Fprintln(os.Stderr, toolUsage)
		return 2
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return 2
	}
	return 0
}

func annotate(args []string) error {
	style := "info"
	var words []string
	for i := 0; i < len(args); i++ {
		switch {
		case args[i] == "--":
			words = append(words, args[i+1:]...)
			i = len(args)
		case args[i] == "--style" && i+1 < len(args):
			i++
			style = args[i]
		case strings.HasPrefix(args[i], "--style="):
			style = strings.TrimPrefix(args[i], "--style=")
		case strings.HasPrefix(args[i], "-"):
			return fmt.Errorf("cannot use the flag %s\n%s", args[i], toolUsage)
		default:
			words = append(words, args[i])
		}
	}
	return stepupload.Annotate(style, words, os.Stdin, os.Getenv)
}

func splitTests(args []string) error {
	split := &testsplit.Command{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Getenv: os.Getenv}
	err := split.ParseArgs(args)
	if err != nil {
		return fmt.Errorf("%w\n%s", split.Fail(err), toolUsage)
	}
	return split.Run(context.Background())
}
