package runview

import (
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Hints explains why steps did not pass, each reason once: where the cause
// lies in another step, that one's reason is the one to read.
func Hints(steps []*pb.Step) []string {
	var out []string
	said := map[string]bool{}
	for _, s := range steps {
		if s.GetHint() == "" || !worthAHint(s.GetState(), s.GetReason()) || said[s.GetReason()] {
			continue
		}
		said[s.GetReason()] = true
		out = append(out, s.GetId()+": "+render.OneLine(s.GetHint()))
	}
	return out
}

// worthAHint leaves out what went as it was asked for, and what follows from
// another step.
func worthAHint(state, reason string) bool {
	switch ci.StepState(state) {
	case ci.StepFailed, ci.StepSoftFailed, ci.StepTimedOut, ci.StepLost, ci.StepExpired:
	default:
		return false
	}
	// The log stands right above, and says more than any hint.
	return ci.Reason(reason) != ci.ReasonExitCode
}

// UsageCells are the table's cells of what an attempt used: cpu time and memory.
func UsageCells(a *pb.Attempt) (cpu, memory string) {
	u := a.GetUsage()
	if u == nil {
		return "-", "-"
	}
	cpu = render.Duration(time.Duration(u.GetCpuSeconds() * float64(time.Second)))
	if memory = render.Size(u.GetMaxMemory()); u.GetMemoryLimit() > 0 {
		memory += " of " + render.Size(u.GetMemoryLimit())
	}
	return cpu, memory
}

// IOCell says what an attempt read from and wrote to disks.
func IOCell(a *pb.Attempt) string {
	u := a.GetUsage()
	if u == nil {
		return "-"
	}
	return fmt.Sprintf("%s/%s", render.Size(u.GetReadBytes()), render.Size(u.GetWriteBytes()))
}

// Because returns Why in parentheses after a space, or "" if there is no reason.
func Because(reason, message string) string {
	if text := Why(reason, message); text != "" {
		return " (" + text + ")"
	}
	return ""
}

// Why joins a reason and its message on one line.
func Why(reason, message string) string {
	if reason != "" && message != "" {
		reason += ": "
	}
	return reason + render.OneLine(message)
}

// Progress is the newest word on a step whose attempt is still at work: how far it
// says it is, and what it waits for.
func Progress(s *pb.Step) string {
	if n := len(s.GetAttempts()); n == 0 || s.GetAttempts()[n-1].GetFinishedAt() != nil && !s.GetUploading() {
		return ""
	}
	text := render.OneLine(s.GetNote())
	if p := s.GetProgress(); p > 0 && p < 1 && !s.GetUploading() {
		text = strings.TrimSpace(fmt.Sprintf("%.0f%% %s", 100*p, text))
	}
	return text
}

// PrintChange prints an object, or one sentence about it.
func PrintChange(env *cli.Env, run *pb.Run, format string, args ...any) error {
	return env.Print(run, run.GetId(), func() error {
		if env.Quiet {
			return nil
		}
		_, err := fmt.Fprintf(env.Out, format+"\n", args...)
		return err
	})
}
