package stepcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/remote"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// startDebugRun creates the debug run. The coordinator decides whether it runs the step's command, or the user must be asked.
func (s *shell) startDebugRun(ctx context.Context) error {
	chosen := s.noRun || s.runCommand
	res, err := s.api.StartDebugRun(ctx, &pb.StartDebugRunRequest{
		Run: s.run, Step: s.step, NoRun: s.noRun, RunCommand: s.runCommand, Ask: !chosen && remote.IsTerminal(s.env.In),
	})
	if err != nil {
		return err
	}
	if !chosen && res.GetRun() == nil {
		return s.askAndStart(ctx, res.GetConcerns())
	}
	s.run = res.GetRun().GetId()
	s.ownsRun = true
	debug := res.GetRun().GetDebug()
	s.note("debug run %s repeats step %s of %s", s.run, s.step, cmp.Or(debug.GetRunName(), debug.GetRun()))
	if len(debug.GetLacks()) > 0 {
		s.note("warning: the debug run lacks %s", strings.Join(debug.GetLacks(), ", "))
	}
	return nil
}

// askAndStart starts the debug run as the user answers, or without the command if there is no terminal to ask on.
func (s *shell) askAndStart(ctx context.Context, concerns []string) (err error) {
	if remote.IsTerminal(s.env.In) && remote.IsTerminal(s.env.Err) {
		fmt.Fprintf(s.env.Err, "Running step %s again repeats its effects on other systems, and:\n", s.step)
		for _, concern := range concerns {
			fmt.Fprintln(s.env.Err, "  - "+render.OneLine(concern))
		}
		s.runCommand, err = s.env.Ask(ctx, "Run its command before the shell opens?")
		if err != nil {
			return err
		}
		if !s.runCommand {
			s.note("the shell opens without running the step's command")
		}
	} else {
		s.warn("the shell opens without running the step's command, because " + strings.Join(concerns, ", and ") + "; add --run to run it")
	}
	s.noRun = !s.runCommand
	return s.startDebugRun(ctx)
}
