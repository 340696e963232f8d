package trycmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// listing is the output of `slipway try --list -o json`.
type listing struct {
	Generated bool        `json:"generated"`
	Jobs      []listedJob `json:"jobs"`
}

// listedJob is a job, or a workflow that no event starts. Name is what selects it.
type listedJob struct {
	Name   string            `json:"name"`
	File   string            `json:"file"`
	Step   string            `json:"step,omitempty"`
	Matrix map[string]string `json:"matrix,omitempty"`
	Event  string            `json:"event,omitempty"`
	State  string            `json:"state"`
	Reason string            `json:"reason,omitempty"`
}

// printList prints what the try would run.
func (t *try) printList(out *outcome) error {
	l := listing{Generated: out.generated, Jobs: []listedJob{}}
	var names []string
	var exit error
	for _, w := range out.all() {
		if len(w.GetJobs()) == 0 {
			l.Jobs = append(l.Jobs, listedJob{Name: stemOf(w.GetFile()), File: w.GetFile(), State: w.GetState(), Reason: w.GetReason()})
		}
		if fails(w) {
			exit = &cli.ExitError{Code: cli.ExitLint}
		}
		for _, job := range w.GetJobs() {
			if job.GetState() == stateLeftOut && out.plans(w.GetFile(), job.GetId()) {
				continue
			}
			l.Jobs = append(l.Jobs, listedJob{job.GetName(), w.GetFile(), job.GetId(), job.GetMatrix(), w.GetEvent(), job.GetState(), job.GetReason()})
			if job.GetState() == stateSelected && !slices.Contains(names, job.GetName()) {
				names = append(names, job.GetName())
			}
		}
	}
	err := t.env.PrintValue(l, strings.Join(names, "\n"), func() error { return t.printListing(l) })
	if err != nil {
		return err
	}
	return exit
}

// plans reports whether any run of a file has a step that starts.
func (o *outcome) plans(file, step string) bool {
	return slices.ContainsFunc(o.decided.GetWorkflows(), func(w *pb.TryWorkflow) bool {
		return w.GetFile() == file && slices.ContainsFunc(w.GetJobs(), func(job *pb.TryJob) bool { return job.GetId() == step && job.GetState() != stateLeftOut })
	})
}

func (t *try) printListing(l listing) error {
	table := tabwriter.NewWriter(t.env.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "JOB\tMATRIX\tEVENT\tSTATE")
	for _, job := range l.Jobs {
		var pairs []string
		for _, key := range slices.Sorted(maps.Keys(job.Matrix)) {
			pairs = append(pairs, key+"="+job.Matrix[key])
		}
		state := "runs"
		if job.State != stateSelected {
			state = strings.ReplaceAll(job.State, "_", " ") + ": " + job.Reason
		}
		matrix := render.Clip(render.OneLine(cmp.Or(strings.Join(pairs, " "), "-")), 60)
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", render.Text(job.Name), matrix, cmp.Or(job.Event, "-"), render.OneLine(state))
	}
	return table.Flush()
}
