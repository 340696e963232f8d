package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// shell runs a script in the current directory. `commit HOUR FILE...` commits the files at that hour of one day.
func shell(t *testing.T, script string) {
	t.Helper()
	const prelude = `
		export GIT_AUTHOR_DATE=2026-01-01T00:00:00Z GIT_AUTHOR_NAME=test GIT_AUTHOR_EMAIL=test@example.com
		export GIT_COMMITTER_NAME=test GIT_COMMITTER_EMAIL=test@example.com
		commit() {
			hour=$1
			shift
			for file; do echo "$file $hour" >>"$file"; done
			git add -A
			GIT_COMMITTER_DATE="2026-01-01T$hour:00:00Z" git commit -q -m "$hour"
		}
	`
	t.Setenv("GIT_CONFIG_GLOBAL", "/dev/null")
	out, err := exec.CommandContext(t.Context(), "sh", "-ec", prelude+script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func TestFindChanges(t *testing.T) {
	const history = "git init -q -b main; commit 01 old; git tag first; commit 02 older; commit 10 a; commit 12 b;"
	const pushed = "git update-ref refs/remotes/origin/main HEAD;"
	for _, c := range []struct{ name, script, since, want string }{
		{"recent commits on main", history, "", "[a b] []"},
		{"fresh clone", history + pushed, "", "[a b] []"},
		{"ahead of the remote", history + pushed + "commit 13 c", "", "[c] []"},
		{"long-lived branch", history + "git switch -qc work; commit 13 c; commit 23 d", "", "[c d] []"},
		{"main has moved on", history + "git switch -qc work; commit 13 c; git switch -q main; commit 14 d; git switch -q work", "", "[c] []"},
		{"outdated local main", history + "git switch -qc work; commit 13 c;" + pushed + "commit 14 d", "", "[d] []"},
		{"given base", history, "first", "[a b older] []"},
		{"rename and deletion", history + pushed + "git mv old new; git rm -q a; commit 13", "", "[a new old] []"},
		{
			"uncommitted", history + "echo >>old; echo >staged; git add staged; echo >'é b'; echo ignored >.git/info/exclude; echo >ignored",
			"HEAD", "[] [old staged é b]",
		},
		{"no older commit", "git init -q -b main; commit 01 a", "", "[] []"},
		{"unknown base", history, "typo", `cannot compare with "typo"`},
		{"no commit", "git init -q", "", "needs a git clone"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			shell(t, c.script)
			found, err := findChanges(t.Context(), c.since)
			got := fmt.Sprint(found.committed, found.uncommitted, err)
			if !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestShallowClonesChooseShards(t *testing.T) {
	root := t.TempDir()
	t.Chdir(root)
	shell(t, `git init -q -b main origin; cd origin
		commit 01 a; git clone -q --depth 1 "file://$PWD" ../1
		commit 02 b; git clone -q --depth 1 "file://$PWD" ../2`)
	numbers := map[int]bool{}
	for _, clone := range []string{"/1", "/2"} {
		t.Chdir(root + clone)
		found, err := findChanges(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		numbers[found.number] = true
	}
	if len(numbers) != 2 {
		t.Errorf("two commits have the numbers %v", numbers)
	}
}
