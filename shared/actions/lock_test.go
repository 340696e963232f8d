package actions

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const lockedFile = ".github/workflows/ci.yml"

func commitOf(digit string) string { return strings.Repeat(digit, 40) }

// dependency returns an entry of a lock file. The commit repeats a digit.
func dependency(key, digit string, uses ...string) string {
	_, ref, _ := strings.Cut(key, "@")
	return fmt.Sprintf("  %s:\n    ref: %s\n    commit: sha1-%s\n    owner_id: 1\n    repo_id: 2\n    uses: [%s]\n",
		key, ref, commitOf(digit), strings.Join(uses, ", "))
}

func lockText(workflows string, dependencies ...string) string {
	return "version: v0.0.3\nworkflows:\n  " + workflows + "\ndependencies:\n" + strings.Join(dependencies, "")
}

// repositories reads files by PATH or OWNER/REPO/PATH@COMMIT. Every ref names the commit of the digit f.
type repositories map[string]string

func (r repositories) read(ref Ref) (text []byte, commit string, _ error) {
	if ref.Repo != "" {
		commit = commitOf("f")
		if ref.Locked != "" {
			commit = ref.Locked
		}
		ref.Ref = commit
	}
	content, ok := r[ref.String()]
	if !ok {
		return nil, "", ErrNoFile
	}
	return []byte(content), commit, nil
}

// resolved returns the commit that the step at an index gets for an action, "unlocked", or the error.
func resolved(w *ci.Workflow, step int, uses string) string {
	repo, ref, _ := strings.Cut(uses, "@")
	pin, err := LockedAction(w.Actions, w.Steps[step].Actions, repo, ref)
	if err != nil {
		return err.Error()
	}
	if pin.Commit == "" {
		return "unlocked"
	}
	return pin.Commit
}

func TestLockFile(t *testing.T) {
	t.Parallel()
	const src = "on: push\njobs:\n  j:\n    runs-on: ubuntu-latest\n    steps:\n      - uses: Acme/Setup/sub@v1\n" +
		"      - uses: ./local@dir\n      - uses: $/own\n      - uses: docker://alpine@sha256:0\n      - uses: https://git.example/acme/setup.git@v1\n"
	entries := []string{dependency("acme/setup@v1", "a", "acme/inner@v2"), dependency("acme/inner@v2", "b"), dependency("acme/other@v1", "c")}
	valid := lockText(lockedFile+": [ACME/setup@v1]", entries...)
	firstVersion := fmt.Sprintf("version: v0.0.1\nworkflows: {%s: ['%[2]s']}\ndependencies: {'%[2]s': {tag: v1, commit: sha1-%s, owner_id: 1, repo_id: 2}}",
		lockedFile, "acme/setup@v1:sha1-"+commitOf("a"), commitOf("a"))
	for _, c := range []struct{ name, file, lock, uses, want string }{
		{name: "a step's action", lock: valid, want: commitOf("a")},
		{name: "a nested action", lock: valid, uses: "acme/inner@v2", want: commitOf("b")},
		{name: "another workflow's action", lock: valid, uses: "acme/other@v1", want: "has no commit of acme/other@v1 for " + lockedFile},
		{name: "a ref in another case", lock: valid, uses: "acme/setup@V1", want: "has no commit of acme/setup@V1"},
		{name: "the first format", lock: firstVersion, want: commitOf("a")},
		{name: "a file that is named without its directory", file: "ci.yml", lock: valid, want: commitOf("a")},
		{name: "an unlisted workflow", file: ".github/workflows/new.yml", lock: valid, want: "unlocked"},
		{name: "a subdirectory ignores the root's lock file", file: "api/" + lockedFile, lock: valid, want: "unlocked"},
		{name: "a step without an entry", lock: lockText(lockedFile+": []", entries...), want: "ci.yml:6:15"},
		{name: "an entry without a dependency", lock: lockText(lockedFile+": [acme/setup@v1]", entries[0]), want: "actions.lock:3:3"},
		{name: "a short commit", lock: strings.Replace(valid, commitOf("a"), "aaaaaaa", 1), want: "actions.lock:7:13"},
		{name: "an unknown key", lock: valid + "extra: 1\n", want: "actions.lock:23:1"},
		{name: "a merge conflict", lock: strings.Replace(valid, "dependencies:", "<<<<<<< HEAD\ndependencies:", 1), want: "actions.lock:"},
		{name: "a later format", lock: strings.Replace(valid, "v0.0.3", "v9.0.0", 1), want: "actions.lock:1:10"},
		{name: "an empty file", lock: "\n", want: "version is required"},
	} {
		for form, text := range map[string]string{"plain": c.lock, "CRLF and BOM": "\ufeff" + strings.ReplaceAll(c.lock, "\n", "\r\n")} {
			t.Run(c.name+"/"+form, func(t *testing.T) {
				file, uses := lockedFile, "acme/setup@v1"
				if c.file != "" {
					file = c.file
				}
				if c.uses != "" {
					uses = c.uses
				}
				w, problems := Parse([]byte(src), spec.Options{File: file}, repositories{LockPath: text}.read)
				got := problems.Errors().Error()
				if w != nil {
					got = resolved(w, 0, uses)
				}
				if !strings.Contains(got, c.want) {
					t.Errorf("got %s, want %s", got, c.want)
				}
			})
		}
	}
}

func TestUnreadableLockFileStopsTheWorkflow(t *testing.T) {
	t.Parallel()
	failing := func(Ref) ([]byte, string, error) { return nil, "", errors.New("access denied") }
	w, problems := Parse([]byte("on: push\njobs: {j: {"+anyJob+"}}"), spec.Options{File: lockedFile}, failing)
	if w != nil || !strings.Contains(problems.Error(), "cannot read "+LockPath+": access denied") {
		t.Errorf("got %v", problems)
	}
}

func TestEachWorkflowFileHasItsOwnLock(t *testing.T) {
	t.Parallel()
	const called = "on: workflow_call\njobs: {j: {runs-on: ubuntu-latest, steps: [uses: acme/setup@v1]}}"
	remote := func(repo, file, digit string) string {
		return repo + "/.github/workflows/" + file + "@" + commitOf(digit)
	}
	all := repositories{
		LockPath: lockText(lockedFile+": [acme/setup@v1, acme/held@v1]\n  .github/workflows/local.yml: [acme/setup@v1]",
			dependency("acme/setup@v1", "a"), dependency("acme/held@v1", "d")),
		".github/workflows/local.yml":            called,
		remote("acme/lib", "b.yml", "f"):         called,
		remote("acme/lib", "actions.lock", "f"):  lockText(".github/workflows/b.yml: [acme/setup@v1]", dependency("acme/setup@v1", "b")),
		remote("acme/plain", "b.yml", "f"):       called,
		remote("acme/held", "outer.yml", "d"):    "on: workflow_call\njobs: {j: {uses: ./.github/workflows/b.yml}}",
		remote("acme/held", "b.yml", "d"):        called,
		remote("acme/held", "actions.lock", "d"): lockText(".github/workflows/b.yml: [acme/setup@v1]", dependency("acme/setup@v1", "c")),
	}
	w, problems := Parse([]byte(`on: push
jobs:
  local: { uses: ./.github/workflows/local.yml }
  lib: { uses: acme/lib/.github/workflows/b.yml@v1 }
  plain: { uses: acme/plain/.github/workflows/b.yml@v1 }
  held: { uses: acme/held/.github/workflows/outer.yml@v1 }
`), spec.Options{File: lockedFile}, all.read)
	if w == nil {
		t.Fatal(problems)
	}
	r, err := start(ForTry(w), nil)
	if err != nil {
		t.Fatal(err)
	}
	tasks := finish(t, r, nil)
	for i, c := range []struct{ name, setup, selfRepo, selfRef string }{
		{name: "a local workflow", setup: commitOf("a")},
		{name: "a repository with a lock file", setup: commitOf("b"), selfRepo: "acme/lib", selfRef: commitOf("f")},
		{name: "a repository without one", setup: "unlocked", selfRef: "v1"},
		{name: "a call that the caller has locked", setup: commitOf("c"), selfRepo: "acme/held", selfRef: commitOf("d")},
	} {
		if got := resolved(r.Workflow, i, "acme/setup@v1"); got != c.setup {
			t.Errorf("%s: the action is %s, want %s", c.name, got, c.setup)
		}
		if got := textAt(decodeObject(tasks[w.Steps[i].ID].Contexts), "called_from", "Ref"); got != c.selfRef {
			t.Errorf("%s: $/PATH is fetched at %q, want %q", c.name, got, c.selfRef)
		}
		if c.selfRepo == "" {
			continue
		}
		if got := resolved(r.Workflow, i, c.selfRepo+"@"+c.selfRef); got != c.selfRef {
			t.Errorf("%s: $/PATH is %s, want %s", c.name, got, c.selfRef)
		}
	}
}
