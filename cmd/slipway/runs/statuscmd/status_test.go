package statuscmd

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLatest(t *testing.T) {
	t.Parallel()
	run := func(id, workflow, branch, sha, event string) *pb.Run {
		return &pb.Run{Id: id, Workflow: workflow, Branch: branch, Sha: sha, Event: event}
	}
	var got []string
	for _, r := range latest([]*pb.Run{
		run("1", "ci", "main", "a", "push"), run("2", "ci", "main", "head", "push"),
		run("3", "ci", "main", "c", "push"), run("4", "ci", "main", "c", "push"), // two directories of a monorepo
		run("4", "ci", "main", "c", "push"), // found by two queries
		run("5", "nightly", "main", "c", "schedule"), run("6", "nightly", "main", "c", "schedule"), run("7", "ci", "fix", "d", "push"),
		run("8", "ci", "main", "c", "dispatch"),
	}, "head") {
		got = append(got, r.GetId())
	}
	if want := []string{"8", "7", "6", "4", "3", "2"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestChoosePipelines(t *testing.T) {
	t.Parallel()
	const mono = "https://example.com/acme/mono"
	all := []*pb.Pipeline{
		{Service: "api", Source: mono + " (api)"}, {Service: "web", Source: mono + " (web)"}, {Service: "root", Source: mono}, {Service: "tool"},
	}
	for _, tt := range []struct {
		links                  []*pb.Repo
		named, directory, want string
	}{
		{[]*pb.Repo{{Url: mono, Path: "api"}}, "", "/mono/api", "api"},
		{[]*pb.Repo{{Url: mono}, {Url: mono, Path: "web"}}, "", "/mono", "web root"},
		{nil, "tool", "/src", "tool"},
		{nil, "", "/src/Tool", "tool"},
		{nil, "", "/src/web", ""}, // the service of that name belongs to a repository
	} {
		var got []string
		for _, p := range (&Report{Links: tt.links}).choosePipelines(all, tt.named, tt.directory) {
			got = append(got, p.GetService())
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestText(t *testing.T) {
	t.Parallel()
	r := &Report{
		Clone: &clone.Clone{Commit: "0123456789"},
		Links: []*pb.Repo{{Url: "https://example.com/acme/shop", ReadError: "access denied"}},
		Runs:  []*pb.Run{{Id: "01k3aaaabbbb", Name: "ci#7", State: "failed", Branch: "main", Change: &pb.ChangeSummary{Subject: "a\x1b[8mb"}}},
		Attention: []*pb.Attention{
			{Service: "web", Title: "r2 needs approval for prod", Remedy: "ops can approve", Actions: []*pb.AttentionAction{
				{Command: "slipway promotion approve p-1", Recommended: true, Refusal: "you are its author"},
			}},
			{Service: "web", Title: "beta is on hold", Mine: true, Actions: []*pb.AttentionAction{
				{Command: "slipway promote beta --release r3"}, {Command: "slipway promote beta --release r4", Recommended: true},
			}},
		},
		Pipelines: []*pb.Pipeline{{Service: "web", Stages: []*pb.PipelineStage{{Environment: "beta"}, {Environment: "prod"}}}},
		Services:  []*pb.Service{{Name: "web", Environment: "beta", Sandbox: "pr-3", State: "healthy", Url: "http://pr-3.example.com"}},
	}
	got := strings.Join(strings.Fields(text(&cli.Env{}, r, time.Now())), " ")
	for _, want := range []string{
		"acme/shop detached at 01234567", "cannot read the repository: access denied",
		"Waiting for you web: beta is on hold $ slipway promote beta --release r4 Failed ci#7 failed on main $ slipway logs aaaabbbb",
		"Waiting web: r2 needs approval for prod you cannot: you are its author ops can approve $ slipway promotion approve p-1",
		"- ab HEAD (01234567) has no recent run", "web beta not deployed", "web beta/pr-3 healthy - - http://pr-3.example.com",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in %q", want, got)
		}
	}
}

func TestWatchPrintsChangesAndOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		report := func(state string) *Report { return &Report{Runs: []*pb.Run{{State: state}}} }
		outage, revoked := ci.Errorf(ci.Unavailable, "no leader"), ci.Errorf(ci.Unauthenticated, "revoked")
		answers := []any{report("running"), outage, outage, report("running"), report("passed"), revoked}
		var out, notes strings.Builder
		err := watch(t.Context(), &cli.Env{Out: &out, Err: &notes, Output: "jsonl"}, report("running"), func() (*Report, error) {
			r, _ := answers[0].(*Report)
			err, _ := answers[0].(error)
			answers = answers[1:]
			return r, err
		})
		var states []string
		for line := range strings.Lines(out.String()) {
			var doc struct {
				Runs     []struct{ State string }
				Services []any
			}
			if err := json.Unmarshal([]byte(line), &doc); err != nil || doc.Services == nil {
				t.Fatalf("%v: %s", err, line)
			}
			states = append(states, doc.Runs[0].State)
		}
		if !errors.Is(err, revoked) || !slices.Equal(states, []string{"running", "passed"}) || strings.Count(notes.String(), "unavailable") != 1 {
			t.Errorf("got %v, %v and the notes %q", err, states, notes.String())
		}
	})
}
