package api

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/client"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func (b *fixture) submitParallel(steps int) string {
	text := "defaults: {executor: process, timeout: 1m}\nsteps:\n"
	for i := range steps {
		text += fmt.Sprintf("  - {id: s%d, needs: [], run: make}\n", i)
	}
	return b.submit(func(req *pb.SubmitRunRequest) { req.WorkflowYaml = text }).GetId()
}

func (b *fixture) goClient() *client.Client {
	b.t.Helper()
	c, err := client.New(client.Config{Servers: []string{b.url}, OnlyServers: true, Token: "secret-ada"})
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(c.Close)
	return c
}

func TestWatchRunSendsOnlyChangedSteps(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run, other := b.submitParallel(3), b.submitParallel(3)
	watch := func(run string, known ...string) *pb.WatchRunResponse {
		res, err := b.runs.WatchRun(t.Context(), &pb.WatchRunRequest{Run: run, KnownSteps: known})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	first := watch(run).GetStepsVersion()
	b.attempt(run, "s1")
	second := watch(run).GetStepsVersion()
	for name, c := range map[string]struct {
		run         string
		known       []string
		base, steps string
	}{
		"no version":                    {run: run, steps: "s0 s1 s2"},
		"the current version":           {run: run, known: []string{second, first}, base: second},
		"another coordinator's version": {run: run, known: []string{"unknown", first}, base: first, steps: "s1"},
		"the version of another run":    {run: other, known: []string{second}, steps: "s0 s1 s2"},
	} {
		res := watch(c.run, c.known...)
		var ids []string
		for _, step := range res.GetRun().GetSteps() {
			ids = append(ids, step.GetId())
		}
		if res.GetStepsBase() != c.base || strings.Join(ids, " ") != c.steps {
			t.Errorf("%s: the response has %q on the base %q", name, ids, res.GetStepsBase())
		}
	}
}

func TestClientWatchShowsAllSteps(t *testing.T) {
	t.Parallel()
	const steps = 12
	b := newFixture(t)
	run, shown := b.submitParallel(steps), 0
	errDone := errors.New("done")
	_, err := b.goClient().Watch(t.Context(), run, func(got *pb.Run) error {
		if !proto.Equal(got, b.get(run)) {
			return fmt.Errorf("after %d changes, it shows %v", shown, got)
		}
		if shown == steps {
			return errDone
		}
		got.Steps[0].Name = "changed by the caller"
		step := fmt.Sprint("s", shown*5%steps)
		b.finish(run, step, b.attempt(run, step), 0)
		shown++
		return nil
	})
	if !errors.Is(err, errDone) {
		t.Error(err)
	}
}
