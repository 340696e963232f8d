package commitstate

import (
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const main = "refs/heads/main"

var pushed = time.Unix(1_000_000, 0)

func run(id ci.RunID, file string, event ci.TriggerEvent) *ci.Run {
	return &ci.Run{
		ID: id, CreatedAt: pushed, Workflow: &ci.Workflow{Name: "ci"}, Source: ci.Source{SHA: "b2", Ref: main},
		Trigger: &ci.Trigger{Repo: "api", Event: event, File: file, From: main},
	}
}

func link(id ci.RepoID, head string, deliveries ...*ci.Delivery) Link {
	return Link{
		Repo:  &ci.Repo{ID: id, URL: "https://example.com/shop", Poll: time.Minute},
		Heads: []*ci.Head{{Ref: main, Commit: head}}, Deliveries: deliveries,
	}
}

func TestPending(t *testing.T) {
	t.Parallel()
	handled := &ci.Delivery{Done: true, Ref: main, Commit: "b2"}
	unrelated := link("blog", "a1")
	unrelated.Repo.URL = "https://example.com/blog"
	for name, c := range map[string]struct {
		links []Link
		age   time.Duration
		want  bool
	}{
		"the push is half handled":         {links: []Link{link("api", "a1")}, want: true},
		"the push is handled":              {links: []Link{link("api", "b2")}},
		"the branch has moved on":          {links: []Link{link("api", "c3", handled)}},
		"a second event waits":             {links: []Link{link("api", "b2", &ci.Delivery{Commit: "b2"})}, want: true},
		"another commit's event waits":     {links: []Link{link("api", "b2", &ci.Delivery{Commit: "c3"})}},
		"a downstream workflow waits":      {links: []Link{link("api", "b2", &ci.Delivery{Run: "1"})}, want: true},
		"another directory has to poll":    {links: []Link{link("api", "b2"), link("web", "a1")}, want: true},
		"another directory has polled":     {links: []Link{link("api", "b2"), link("web", "b2")}},
		"another directory skipped it":     {links: []Link{link("api", "c3", handled), link("web", "c3")}},
		"another directory stays broken":   {links: []Link{link("api", "b2"), link("web", "a1")}, age: time.Hour},
		"another repository has to poll":   {links: []Link{link("api", "b2"), unrelated}},
		"the repository is linked no more": {},
	} {
		commit := Commit{SHA: "b", Runs: []*ci.Run{run("1", "ci.yaml", ci.OnPush)}}
		got := commit.Pending(c.links, pushed.Add(c.age))
		if got != c.want {
			t.Errorf("%s: pending is %t", name, got)
		}
	}
}

func TestUnstarted(t *testing.T) {
	t.Parallel()
	l := link("api", "b2")
	l.Heads[0].Checks = []ci.Check{
		{File: "ci.yaml", State: ci.CheckRun},
		{File: "docs.yaml", State: ci.CheckSkipped},
		{File: "lint.yaml", State: ci.CheckInvalid, Message: "unknown key"},
	}
	got := Commit{SHA: "b2"}.Unstarted([]Link{l, l})
	if !slices.Equal(got, []string{"lint.yaml did not start: unknown key"}) {
		t.Errorf("got %q", got)
	}
	got = Commit{SHA: "a1"}.Unstarted([]Link{l})
	if got != nil {
		t.Errorf("another commit has %q", got)
	}
}

func TestUnstartedOmitsLeftOutFiles(t *testing.T) {
	t.Parallel()
	l := link("api", "b2")
	l.Repo.LeaveOut = []string{"scan.yml", "ci.yml:scan"}
	for _, file := range []string{".github/workflows/scan.yml", ".github/workflows/ci.yml", ".slipway/scan.yml"} {
		l.Heads[0].Checks = append(l.Heads[0].Checks, ci.Check{File: file, State: ci.CheckInvalid})
	}
	got := Commit{SHA: "b2"}.Unstarted([]Link{l})
	want := []string{".github/workflows/ci.yml did not start: invalid", ".slipway/scan.yml did not start: invalid"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestReplaced(t *testing.T) {
	t.Parallel()
	superseded := run("1", "ci.yaml", ci.OnPush)
	superseded.Reason = ci.ReasonSuperseded
	for name, c := range map[string]struct {
		newer, older *ci.Run
		want         bool
	}{
		"a repeated run":            {run("2", "ci.yaml", ci.OnDispatch), run("1", "ci.yaml", ci.OnDispatch), true},
		"two files with one name":   {run("2", "lint.yaml", ci.OnPush), run("1", "ci.yaml", ci.OnPush), false},
		"another event":             {run("2", "ci.yaml", ci.OnPullRequest), run("1", "ci.yaml", ci.OnPush), false},
		"superseded at this commit": {run("2", "ci.yaml", ci.OnPullRequest), superseded, true},
		"superseded by a later one": {run("2", "lint.yaml", ci.OnPush), superseded, false},
		"two children":              {run("2", "ci.yaml", ci.OnStep), run("1", "ci.yaml", ci.OnStep), false},
	} {
		got := Commit{Runs: []*ci.Run{c.newer, c.older}}.Replaced()
		if slices.Equal(got, []ci.RunID{"1"}) != c.want {
			t.Errorf("%s: replaced are %v", name, got)
		}
	}
}
