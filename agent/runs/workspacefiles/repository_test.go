package workspacefiles

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CEILING_DIRECTORIES=" + dir + "/.."}
	for _, role := range []string{"GIT_AUTHOR", "GIT_COMMITTER"} {
		cmd.Env = append(cmd.Env, role+"_NAME=ci", role+"_EMAIL=ci@example.invalid", role+"_DATE=2001-02-03T04:05:06Z")
	}
	out, _ := cmd.Output() // many random commands fail, as they do in one directory
	return string(out)
}

// cloner returns a function that clones a new repository as hosts do: with packed refs, and borrowed or copied objects.
func cloner(t *testing.T) func(dir string) {
	origin := t.TempDir()
	shell(t, origin, `git init -q -b main; echo 1 >a; echo 1 >b; git add .; git commit -qm first; git tag old; git branch side`)
	clones := 0
	return func(dir string) {
		clones++
		must(t, os.MkdirAll(dir, 0o755))
		shell(t, dir, fmt.Sprintf("git clone -q --template= %s %q .", []string{"--shared", "--no-local"}[clones%2], origin))
	}
}

const describeRepository = `cat .git/HEAD; git for-each-ref; git ls-files --stage -v; git status --porcelain; git log --all --format=%H; git stash list
	git describe --tags --always; git archive HEAD | cksum; git config user.name; git fsck --no-dangling 2>&1; ls -A`

var gitCommands = []string{
	"echo N >>a", "echo N >newN", "git add -A", "git commit -qam N", "git add -A; git commit -qm N", "git tag vN", "git tag -a -m N aN", "git tag -d old",
	"git switch -qc topic/N", "git switch -q main", "git switch -q --detach", "git branch -qD $(git branch --list 'topic/*' | tr -d '*')",
	"git reset -q --hard HEAD~", "git reset -q", "git stash -q", "git stash pop -q", "git rm -q --cached b", "git status", "git config user.name N",
	"git pack-refs --all", "git repack -adq", "git update-index --assume-unchanged b",
}

// TestStepsShareOneRepository compares a chain of steps with the same git commands in one directory.
func TestStepsShareOneRepository(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	clone := cloner(t)
	for range 3 {
		h := newHost(t)
		single := t.TempDir()
		clone(single)
		created := time.Now().Add(-time.Hour)
		var ancestors []result
		history := ""
		for range 7 {
			script := ""
			for range r.IntN(6) {
				script += strings.ReplaceAll(gitCommands[r.IntN(len(gitCommands))], "N", fmt.Sprint(r.IntN(1000))) + "\n"
			}
			ancestors = []result{h.run(step{checkOut: clone, time: created, ancestors: ancestors, run: func(dir string) {
				got := shell(t, dir, describeRepository)
				want := shell(t, single, describeRepository)
				if got != want || !strings.Contains(got, "refs/remotes/origin/side") {
					t.Fatalf("after\n%sa step has\n%s\nand one directory has\n%s", history, got, want)
				}
				shell(t, dir, script)
				shell(t, single, script)
			}})}
			history += script + "# next step\n"
		}
	}
}

func TestParallelStepsMustAgreeOnTheRepository(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ first, left, right, show, want, conflict string }{
		"other tags":             {left: "git tag x", right: "git tag y", show: "git tag | xargs", want: "old x y"},
		"the same tag":           {left: "git tag x", right: "git tag x", show: "git tag | xargs", want: "old x"},
		"one only looks":         {left: "echo 2 >a; git commit -qam second", right: "touch b; git status", show: "git log -1 --format=%s; git status -s", want: "second"},
		"one replaces a change":  {first: "echo 2 >a; git add a", left: "git status", right: "echo 3 >a; git add a", show: "git show :a", want: "3"},
		"one deletes a tag":      {first: "git tag v/x", left: "git tag -d v/x", right: "true", show: "git tag", want: "old"},
		"one deletes .git":       {left: "rm -rf .git", right: "true", show: "ls -A | xargs", want: "a b"},
		"one starts a new .git":  {left: "rm -rf .git; git init -q -b new", right: "true", show: "git branch --show-current; git tag", want: "new"},
		"both commit":            {left: "git commit -q --allow-empty -m x", right: "git commit -q --allow-empty -m y", conflict: ".git/refs/heads/main"},
		"both stage":             {left: "echo 2 >a; git add a", right: "echo 2 >b; git add b", conflict: ".git/index"},
		"both switch the branch": {left: "git switch -qc x", right: "git switch -qc y", conflict: ".git/HEAD"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			clone := cloner(t)
			created := time.Now().Add(-time.Hour)
			var out string
			run := func(id, script string, ancestors ...result) result {
				return h.run(step{id: id, checkOut: clone, time: created, ancestors: ancestors, mayBeRefused: id == "join", run: func(dir string) {
					out = strings.TrimSpace(shell(t, dir, script))
				}})
			}
			first := run("first", c.first)
			refusal := run("join", c.show, run("left", c.left, first), run("right", c.right, first)).refusal
			named := errors.Is(refusal, ErrGitConflict) && strings.Contains(refusal.Error(), "steps left and right disagree on "+c.conflict)
			switch {
			case c.conflict != "" && !named:
				t.Errorf("the refusal is %v", refusal)
			case c.conflict == "" && (refusal != nil || out != c.want):
				t.Errorf("the dependent prints %q, want %q; %v", out, c.want, refusal)
			}
		})
	}
}

func TestARepositoryThatAStepCreatesTravels(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	sources := map[string]string{"a": "1"}
	created := time.Now()
	first := h.run(step{sources: sources, time: created, run: func(dir string) { shell(t, dir, "git init -q; git add a; git commit -qm own") }})
	h.run(step{sources: sources, time: created, ancestors: []result{first}, run: func(dir string) {
		subject := shell(t, dir, "git log --format=%s")
		if subject != "own\n" {
			t.Errorf("the log has %q", subject)
		}
	}})
}
