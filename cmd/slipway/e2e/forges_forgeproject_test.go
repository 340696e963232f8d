//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// project is a private repository on a forge, linked to a cluster. Its methods act
// as its developers do, and read what they would see on the forge.
type project struct {
	t    *testing.T
	f    *fleet
	host forgetest.Host
	repo string
	url  string
	work *forgetest.Clone
}

// newProject adds the forge to the cluster, as cfg describes it, and links a new
// repository.
func newProject(t *testing.T, f *fleet, host forgetest.Host, cfg forge.Config) *project {
	t.Helper()
	f.addForge(cfg)
	return linkProject(t, f, host, cfg, "app")
}

// linkProject links a new repository on a forge that the cluster already has.
func linkProject(t *testing.T, f *fleet, host forgetest.Host, cfg forge.Config, name string) *project {
	t.Helper()
	p := &project{t: t, f: f, host: host, repo: host.CreateRepo(t, name)}
	p.url = cfg.URL + "/" + p.repo
	p.work = forgetest.NewClone(t, host.GitURL(p.repo, forgetest.Writer))
	f.must("repo", "link", p.url)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(p.f.do("repo", "ls").stdout, p.f.do("repo", "deliveries", "--limit", "30").stdout)
		}
	})
	return p
}

func (f *fleet) addForge(cfg forge.Config) {
	f.t.Helper()
	if cfg.AppID != 0 {
		f.pipe(cfg.AppKey, "forge", "add", "github", "--url", cfg.URL, "--app-id", fmt.Sprint(cfg.AppID))
	} else {
		f.pipe(cfg.Token, "forge", "add", string(cfg.Kind), "--url", cfg.URL)
	}
}

// pipe is must with standard input.
func (f *fleet) pipe(input string, args ...string) {
	f.t.Helper()
	cmd := f.command(args...)
	cmd.Stdin = strings.NewReader(input + "\n")
	if r := f.finish(cmd); r.code != 0 {
		f.t.Fatal(r)
	}
}

// push commits files on top of the last commit, and pushes it to a branch.
func (p *project) push(branch string, files map[string]string) string {
	p.t.Helper()
	commit := p.work.Commit("Change "+branch, files)
	p.work.Push("HEAD:refs/heads/" + branch)
	return commit
}

// reported returns the history of a workflow's status, such as "ci (push)".
func (p *project) reported(commit, check string) []forgetest.Reported {
	p.t.Helper()
	return slices.DeleteFunc(p.host.Statuses(p.t, p.repo, commit), func(s forgetest.Reported) bool { return !strings.HasSuffix(s.Name, "/"+check) })
}

// awaitStatus waits until a workflow's current status has a state.
func (p *project) awaitStatus(commit, check, state string) (current forgetest.Reported) {
	p.t.Helper()
	poll(p.t, fmt.Sprintf("%s of %s is %s", check, commit, state), func() bool {
		if history := p.reported(commit, check); len(history) > 0 {
			current = history[len(history)-1]
		}
		return current.State == state
	})
	return current
}

// awaitComment waits until Slipway's comment has all the texts. A second comment
// by Slipway fails the test.
func (p *project) awaitComment(number int, texts ...string) (comment forge.Comment) {
	p.t.Helper()
	done := false
	defer func() {
		if !done {
			p.t.Logf("the comment is:\n%s", comment.Body)
		}
	}()
	poll(p.t, fmt.Sprintf("the comment on #%d has %q", number, texts), func() bool {
		own := slices.DeleteFunc(p.host.Comments(p.t, p.repo, number), func(c forge.Comment) bool { return !strings.HasPrefix(c.Author.Login, forgetest.BotLogin) })
		if len(own) > 1 {
			p.t.Fatalf("Slipway has %d comments on #%d: %+v", len(own), number, own)
		}
		for _, comment = range own {
			return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(comment.Body, text) })
		}
		return false
	})
	done = true
	return comment
}

type triggeredRun struct {
	ID, Workflow, SHA, Event, Trust string
}

// runs returns the runs of a commit.
func (p *project) runs(commit string) []triggeredRun {
	p.t.Helper()
	var list struct{ Runs []triggeredRun }
	p.call("RunService/ListRuns", &list)
	return slices.DeleteFunc(list.Runs, func(r triggeredRun) bool { return r.SHA != commit })
}

// onlyRun returns the run of a commit, and fails the test unless there is exactly one.
func (p *project) onlyRun(commit string) triggeredRun {
	p.t.Helper()
	runs := p.runs(commit)
	if len(runs) != 1 {
		p.t.Fatalf("commit %s has %d runs, want 1: %+v", commit, len(runs), runs)
	}
	return runs[0]
}

// call repeats an API call while the cluster elects a leader.
func (p *project) call(method string, out any) {
	p.t.Helper()
	poll(p.t, method+" succeeds", func() bool { return p.f.api().call(method, json.RawMessage(`{}`), out) == nil })
}
