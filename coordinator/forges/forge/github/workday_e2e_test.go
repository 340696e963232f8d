//go:build e2e

package github_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/leadertest"
	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	dayLength = flag.Duration("day.length", 70*time.Minute, "how long the engineers of TestE2EGitHubWorkingDay push")
	dayRepos  = flag.Int("day.repos", 40, "how many repositories they have")
)

const (
	pushesPerHour = 100
	stepsPerRun   = 20
	tick          = time.Second
	// The limits for how late a run, its final status and its final comment may be.
	runWithin, statusWithin, commentWithin = time.Minute, 15 * time.Second, 5 * time.Minute
)

// push is a commit with what its author expects.
type push struct {
	link   *ci.Repo
	commit string
	pull   int // 0 on the default branch
	branch string
	fails  int // the index of the step, or -1
	at     time.Time

	run       ci.RunID
	nextStep  int
	stepAt    time.Time
	finished  time.Time
	hasStatus bool
}

// workday is the state of the simulation.
type workday struct {
	*company
	random *rand.Rand
	active []*ci.Repo
	// pending are the pushes that lack a result on GitHub, and reviewed the latest of open pull requests that have it.
	pending, reviewed []*push
	pushes            int
	slowestComment    time.Duration
}

// A company of 50 engineers works within GitHub's limits, and sees every result in time. The
// short form outlasts an App's token and an hourly window. `make github-day` runs the full one.
func TestE2EGitHubWorkingDay(t *testing.T) {
	inCompany(t, func(c *company) {
		files := map[string]string{".slipway/ci.yaml": workflow("{ push: [main], pull_request: [main] }", stepsPerRun, "")}
		var all []*ci.Repo
		for i := range *dayRepos {
			all = append(all, c.addRepo(fmt.Sprint("service", i), 25, files))
		}
		day := &workday{company: c, random: rand.New(rand.NewPCG(1, 2)), active: all[:len(all)*3/4]}
		c.pass(11 * time.Minute) // each kind of request has been sent once
		setUp := c.github.TakeUsage()
		if setUp.Largest < 20*15_000 {
			t.Errorf("a page of pull requests has %d bytes, and about 360,000 on GitHub", setUp.Largest)
		}

		for end := time.Now().Add(*dayLength); time.Now().Before(end) || len(day.pending) > 0; c.pass(tick) {
			if time.Now().Before(end) && day.random.Float64() < pushesPerHour*tick.Hours() {
				day.push()
			}
			day.pending = slices.DeleteFunc(day.pending, day.advance)
		}

		usage, counted, ofIdle := c.github.TakeUsage(), 0, 0
		if len(usage.Refused)+len(setUp.Refused) > 0 {
			t.Errorf("GitHub has refused requests: %v while linking, %v afterwards", setUp.Refused, usage.Refused)
		}
		for i, link := range all {
			counted += usage.Counted[link.Name]
			if i >= len(day.active) {
				ofIdle += usage.Counted[link.Name]
			}
		}
		// Each new token of the installation is tested with one request, on whichever repository needs it first.
		if tokens := int(*dayLength/(50*time.Minute)) + 1; ofIdle > tokens {
			t.Errorf("%d idle repositories cost %d requests, with %d new tokens", len(all)-len(day.active), ofIdle, tokens)
		}
		c.Logf("%d pushes: %.1f counted requests and %.1f writes for each; %.0f requests an hour with 304s; the slowest final comment took %s",
			day.pushes, float64(counted)/float64(day.pushes), float64(usage.Writes)/float64(day.pushes),
			float64(usage.Requests)/dayLength.Hours(), day.slowestComment)
	})
}

// push opens a pull request, adds a commit to one, or changes a default branch.
func (d *workday) push() {
	p := &push{link: d.active[d.random.IntN(len(d.active))], fails: -1, at: time.Now()}
	kind := d.random.Float64()
	onMain := func(other *push) bool { return other.link == p.link && other.pull == 0 }
	switch {
	case kind < 0.25 && !slices.ContainsFunc(d.pending, onMain): // a poll would see only the later of two pushes
		p.branch = "main"
	case kind < 0.65 && len(d.reviewed) > 0:
		i := d.random.IntN(len(d.reviewed))
		p.link, p.branch, p.pull = d.reviewed[i].link, d.reviewed[i].branch, d.reviewed[i].pull
		d.reviewed = slices.Delete(d.reviewed, i, i+1)
	default:
		p.branch = fmt.Sprint("topic", d.pushes)
	}
	p.commit = d.github.Push(d, p.link.Name, forgetest.Writer, p.branch, map[string]string{"main.go": fmt.Sprint(d.pushes)})
	if p.branch != "main" && p.pull == 0 {
		p.pull = d.github.OpenPullRequest(d, p.link.Name, forgetest.Writer, p.link.Name, p.branch, "Change")
	}
	if d.random.Float64() < 0.2 {
		p.fails = d.random.IntN(stepsPerRun)
	}
	d.pushes++
	d.pending = append(d.pending, p)
}

// advance plays the agents of a push's run, and reports whether GitHub shows its result.
func (d *workday) advance(p *push) (done bool) {
	switch {
	case p.run == "":
		d.awaitRun(p)
	case p.finished.IsZero() && !time.Now().Before(p.stepAt):
		d.work(p)
	case !p.finished.IsZero():
		return d.showsResult(p)
	}
	return false
}

func (d *workday) awaitRun(p *push) {
	runs := d.Store.View().CommitRuns(p.link.ID, p.commit)
	switch {
	case len(runs) == 1:
		p.run, p.stepAt = runs[0].ID, time.Now().Add(2*time.Second)
	case len(runs) > 1 || time.Since(p.at) > runWithin:
		d.Fatalf("push %s of %s has %d runs after %s; GitHub has refused %v", p.commit, p.link.Name, len(runs), time.Since(p.at), d.github.TakeUsage().Refused)
	}
}

// work starts the run, or finishes its next step.
func (d *workday) work(p *push) {
	view := d.Store.View()
	p.stepAt = time.Now().Add(time.Duration(3+d.random.IntN(30)) * time.Second)
	if view.Run(p.run).State == ci.RunQueued {
		d.SetRun(p.run, ci.RunRunning)
		return
	}
	if _, err := d.Links.CloneCredential(d.Context(), view, view.Run(p.run)); err != nil {
		d.Fatalf("a step cannot check out %s: %v", p.link.Name, err)
	}
	d.EndStep(p.run, p.nextStep, p.nextStep == p.fails)
	p.nextStep++
	if p.nextStep < stepsPerRun {
		return
	}
	result := ci.RunPassed
	if p.fails >= 0 {
		result = ci.RunFailed
	}
	d.SetRun(p.run, result)
	p.finished = time.Now()
}

func (d *workday) showsResult(p *push) bool {
	conclusion, heading := "success", "✅"
	if p.fails >= 0 {
		conclusion, heading = "failure", "❌"
	}
	waited := time.Since(p.finished)
	p.hasStatus = p.hasStatus || d.conclusion(p.link.Name, p.commit) == conclusion
	if !p.hasStatus && waited > statusWithin {
		d.Fatalf("the status of %s is not %s after %s; GitHub has refused %v", p.commit, conclusion, waited, d.github.TakeUsage().Refused)
	}
	if p.pull == 0 {
		return p.hasStatus
	}
	comment := d.comment(p.link.Name, p.pull)
	final := strings.Contains(comment, "Commit "+p.commit) && strings.Contains(comment, "#### "+heading) && !strings.Contains(comment, "pending")
	if !final && waited > commentWithin {
		d.Fatalf("the comment on %s is out of date after %s; GitHub has refused %v:\n%s", p.commit, waited, d.github.TakeUsage().Refused, comment)
	}
	if final && p.hasStatus {
		d.slowestComment = max(d.slowestComment, waited)
		d.reviewed = append(d.reviewed, p)
	}
	return final && p.hasStatus
}

// A burst that exceeds the limits on writes delays comments and the statuses of steps. Runs start, and nothing is lost.
func TestE2EGitHubBurstOfWrites(t *testing.T) {
	inCompany(t, func(c *company) {
		const pulls, steps = 45, 12
		link := c.addRepo("api", 0, map[string]string{".slipway/ci.yaml": workflow("pull_request", steps, ", status: true")})
		open := func(i int) string {
			branch := fmt.Sprint("topic", i)
			commit := c.github.Push(c, link.Name, forgetest.Writer, branch, map[string]string{"main.go": branch})
			c.github.OpenPullRequest(c, link.Name, forgetest.Writer, link.Name, branch, "Change")
			return commit
		}
		var commits []string
		for i := range pulls {
			commits = append(commits, open(i))
		}
		c.settle()
		for _, commit := range commits {
			c.PassRun(c.Store.View().CommitRuns(link.ID, commit)[0].ID)
		}
		c.github.AddComment(c, link.Name, 1, forgetest.Writer, "/why")
		commits = append(commits, open(pulls))
		c.settle()
		late := c.Store.View().CommitRuns(link.ID, commits[pulls])
		if len(late) != 1 {
			t.Fatalf("a push during the limit has %d runs", len(late))
		}
		c.PassRun(late[0].ID)

		c.pass(4 * time.Minute)
		for i, commit := range commits {
			results := slices.DeleteFunc(c.github.Statuses(c, link.Name, commit), func(s forgetest.Reported) bool { return !strings.HasPrefix(s.Name, "slipway/") })
			if len(results) == 0 || results[len(results)-1].State != "success" || !strings.Contains(c.comment(link.Name, i+1), "#### ✅") {
				t.Errorf("pull request %d has the statuses %v and the comment %q", i+1, results, c.comment(link.Name, i+1))
			}
		}
		if !strings.Contains(c.comment(link.Name, 1), leadertest.Reply) {
			t.Error("the command has no reply")
		}
		c.pass(4 * time.Hour)
		for _, commit := range commits {
			passed := slices.DeleteFunc(c.github.Statuses(c, link.Name, commit), func(s forgetest.Reported) bool { return s.State != "success" })
			if len(passed) != steps+1 {
				t.Fatalf("commit %s has %d final statuses, want %d", commit, len(passed), steps+1)
			}
		}
		if refused := c.github.TakeUsage().Refused; len(refused) > 0 {
			t.Errorf("GitHub has refused requests: %v", refused)
		}
	})
}
