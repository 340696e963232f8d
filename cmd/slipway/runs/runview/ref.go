package runview

import (
	"context"
	"fmt"
	"strings"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Ref is RUN/STEP[#NUMBER].
type Ref struct {
	Run     string
	Step    string
	Attempt int32
}

func (r Ref) String() string {
	s := r.Run
	if r.Step != "" {
		s += "/" + r.Step
	}
	if r.Attempt > 0 {
		s += fmt.Sprintf("#%d", r.Attempt)
	}
	return s
}

// ParseRef reads RUN[/STEP[#NUMBER]].
func ParseRef(text string) (Ref, error) {
	run, rest, _ := strings.Cut(text, "/")
	ref := Ref{Run: run}
	step, number, numbered := strings.Cut(rest, "#")
	ref.Step = step
	if numbered {
		if _, err := fmt.Sscanf(number, "%d", &ref.Attempt); err != nil || ref.Attempt < 1 || fmt.Sprint(ref.Attempt) != number {
			return ref, cli.Usagef("cannot read %q: # must be followed by an attempt's number, 1 or more", text)
		}
	}
	if run == "" || (numbered && step == "") || (strings.Contains(text, "/") && step == "") {
		return ref, cli.Usagef("cannot read %q: it must look like RUN/STEP or RUN/STEP#NUMBER", text)
	}
	return ref, nil
}

// ParseStepRef is parseRef where the step must be named.
func ParseStepRef(text string) (Ref, error) {
	ref, err := ParseRef(text)
	if err == nil && ref.Step == "" {
		return ref, cli.Usagef("cannot read %q: name the step too, as RUN/STEP", text)
	}
	return ref, err
}

// GetRun fetches a run by id, or by a unique part of it.
func GetRun(ctx context.Context, cl *slipway.Client, id string) (*pb.Run, string, error) {
	res, err := cl.Runs().GetRun(ctx, &pb.GetRunRequest{Run: id})
	if err != nil {
		return nil, "", err
	}
	return res.GetRun(), res.GetIndex(), nil
}

// FindStep returns the step of a run, or a clear error.
func FindStep(run *pb.Run, id string) (*pb.Step, error) {
	for _, s := range run.GetSteps() {
		if s.GetId() == id {
			return s, nil
		}
	}
	var ids []string
	for _, s := range run.GetSteps() {
		ids = append(ids, s.GetId())
	}
	return nil, ci.Errorf(ci.NotFound, "run %s has no step %q; it has %s", run.GetId(), id, strings.Join(ids, ", "))
}
