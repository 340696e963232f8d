package serviceview

import (
	"fmt"
	"io"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Warnings prints a service's warnings as part of a command's output.
func Warnings(env *cli.Env, w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, env.Style(w).Paint("33", "warning:"), render.OneLine(warning))
	}
}

// Warned holds the warnings that a command has shown. A rollout finds more of them as it proceeds.
type Warned map[string]bool

// Show prints the new warnings to standard error.
func (shown Warned) Show(env *cli.Env, warnings []string) {
	for _, warning := range warnings {
		if !shown[warning] && !env.Quiet {
			Warnings(env, env.Err, []string{warning})
		}
		shown[warning] = true
	}
}

// ShowProblems prints the warnings of a Deploy call to standard error.
func (shown Warned) ShowProblems(env *cli.Env, warnings []*pb.Problem) {
	for _, w := range warnings {
		shown[w.GetMessage()] = true
		if !env.Quiet {
			fmt.Fprintln(env.Err, spec.Problem{
				File: w.GetFile(), Line: int(w.GetLine()), Col: int(w.GetColumn()), Severity: spec.Warning, Msg: w.GetMessage(), Hint: w.GetHint(),
			})
		}
	}
}
