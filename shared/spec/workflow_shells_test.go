package spec

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

// shellBed runs scripts with real shells, in a directory with the programs ./pass and ./fail.
type shellBed struct {
	*testing.T
	dir string
}

func newShellBed(t *testing.T) shellBed {
	b := shellBed{t, t.TempDir()}
	for name, program := range map[string]string{"pass": "true", "fail": "false"} {
		err := os.Symlink(needs.Program(t, program), filepath.Join(b.dir, name))
		if err != nil {
			t.Fatal(err)
		}
	}
	return b
}

func (b shellBed) fails(shell []string, script string) bool {
	cmd := exec.CommandContext(b.Context(), needs.Program(b.T, shell[0]), slices.Concat(shell[1:], []string{"-c", script})...)
	cmd.Dir = b.dir
	_, err := cmd.CombinedOutput() // also waits for background commands
	_, exited := errors.AsType[*exec.ExitError](err)
	if err != nil && !exited {
		b.Fatal(err)
	}
	return exited
}

// step parses and runs a step with a run list. An empty shell is the default.
func (b shellBed) step(shell string, items ...string) (failed bool, warnings Problems) {
	list, _ := json.Marshal(items)
	keys := fmt.Sprintf("run: %s", list)
	if shell != "" {
		keys += ", shell: " + shell
	}
	w, problems := Parse([]byte(oneStep(keys)), Options{})
	if w == nil {
		b.Fatalf("%s: %v", keys, problems)
	}
	return b.fails(w.Steps[0].Shell, w.Steps[0].Run), problems
}

var realShells = []string{"", "bash", "bash -e"}

// randomItem returns a command in up to two constructs. It must not decide by a test whether to do its work.
func randomItem(r *rand.Rand) string {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	item := pick("CMD", "! CMD", "CMD && CMD", "CMD || CMD", "CMD || ! CMD", "CMD && ! CMD", "! CMD && ! CMD", "CMD | cat", "CMD | CMD", "! CMD | CMD",
		"x=$(CMD | cat)", "CMD &>/dev/null", "if [[ a = a ]]; then CMD; fi", "if [ a == a ]; then CMD; fi", "for i in {1..2}; do [ $i != 2 ]; done",
		"if CMD | cat; then :; else exit 1; fi", "CMD | cat || exit 1", "CMD | cat; test $? = 0", "CMD | cat & wait $!")
	for range r.IntN(3) {
		item = fmt.Sprintf(pick("{ %s; }", "( %s )", "if true; then %s; fi", "for i in 1; do %s; done", "case a in a) %s;; esac",
			"f() { %s; }; f", "CMD; %s", "%s\nCMD", "{ %s; } | cat", "CMD && { %s; }"), item)
	}
	if r.IntN(20) == 0 {
		item = pick("exec CMD", "CMD; exit 0", "set +e; CMD")
	}
	for strings.Contains(item, "CMD") {
		item = strings.Replace(item, "CMD", pick("./pass", "./pass", "./fail"), 1)
	}
	return item
}

// The reference is CircleCI, which gives each item a `bash -eo pipefail` of its own. It fails
// whenever GitLab and Buildkite do, which run all items in one Bash.
func TestScriptThatFailsElsewhereFailsOrWarns(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := newShellBed(t)
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	failsAlone := func(item string) bool { return b.fails([]string{"bash", "-eo", "pipefail"}, item) }
	for range 200 {
		items := []string{randomItem(r), []string{"./pass", "./pass", "./fail"}[r.IntN(3)], "echo end"}
		want := slices.ContainsFunc(items[:2], failsAlone)
		for _, shell := range realShells {
			got, warnings := b.step(shell, items...)
			if got != want && len(warnings) == 0 {
				t.Errorf("%s: %q: failed is %t, want %t or a warning", shell, items, got, want)
			}
		}
	}
}

func TestChainBeforeAHandledFailureStopsTheStep(t *testing.T) {
	t.Parallel()
	b := newShellBed(t)
	for _, group := range []string{"{ ./pass || exit 1; }", "( ./pass | cat || { echo no; exit 1; } )"} {
		for _, item := range []string{"./fail && " + group, "if true; then ./fail && " + group + "; fi"} {
			failed, warnings := b.step("", item, "echo end")
			if !failed && len(warnings) == 0 {
				t.Errorf("%s: the step passes without a warning", item)
			}
		}
	}
}

func TestRemediesOfHiddenFailuresWork(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ shell, hidden, fixed string }{
		"pipefail with BusyBox": {"busybox sh -e", "./fail | cat", "set -o pipefail; ./fail | cat"},
		"pipefail with Bash":    {"bash -e", "./fail | cat", "set -o pipefail; ./fail | cat"},
		"Bash for a pipe":       {"dash -e", "./fail | cat", "bash -eo pipefail -c './fail | cat'"},
		"a file for a pipe":     {"dash -e", "./fail | cat", "./fail >out; cat out"},
		"negation":              {"dash -e", "! ./pass", "if ./pass; then exit 1; fi"},
		"chain":                 {"dash -e", "./fail && ./pass", "./fail && ./pass || exit"},
		"export":                {"dash -e", "export A=$(./fail)", "A=$(./fail); export A"},
		"loop over output":      {"dash -e", "for a in $(./fail); do :; done", "A=$(./fail); for a in $A; do :; done"},
		"background job":        {"dash -e", "./fail & wait", `./fail & pid=$!; wait "$pid"`},
		"group in a condition":  {"dash -e", "(./fail; ./pass) || exit", "(./fail && ./pass) || exit"},
		"nested shell":          {"dash -e", "sh -c './fail; ./pass'", "sh -c 'set -e; ./fail; ./pass'"},
		"substitution":          {"bash", "A=$(./fail; ./pass)", "A=$(./fail && ./pass)"},
		"exec":                  {"dash -e", "exec ./pass; ./fail", "(exec ./pass); ./fail"},
		"trap":                  {"dash -e", "trap './pass; exit 0' EXIT; ./fail", "trap ./pass EXIT; ./fail"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newShellBed(t)
			failed, warnings := b.step(c.shell, c.hidden+"\necho end")
			if failed || len(warnings.RunWarnings()) != 1 {
				t.Errorf("before the remedy, failed is %t, with the warnings %v", failed, warnings)
			}
			failed, warnings = b.step(c.shell, c.fixed+"\necho end")
			if !failed || len(warnings) != 0 {
				t.Errorf("after the remedy, failed is %t, with the warnings %v", failed, warnings)
			}
		})
	}
}

func TestEveryScriptGetsTheDefaultShell(t *testing.T) {
	t.Parallel()
	const passes, fails = "[[ $(echo {a,b}) = 'a b' ]] && ./pass | cat", "./fail | cat"
	ofStep := func(keys string) func(*testing.T, string) []string {
		return func(t *testing.T, script string) []string {
			s := parse(t, oneStep(fmt.Sprintf(keys, script))).Steps[0]
			if s.After != nil {
				return slices.Concat(s.After.Shell, []string{"-c", s.After.Run})
			}
			return slices.Concat(s.Shell, []string{"-c", s.Run})
		}
	}
	ofService := func(keys string, pick func(service.Config) []string) func(*testing.T, string) []string {
		return func(t *testing.T, script string) []string {
			return pick(mustParseService(t, "service: a\n"+fmt.Sprintf(keys, script)).Default.Config)
		}
	}
	for name, command := range map[string]func(*testing.T, string) []string{
		"run":                 ofStep("run: %q"),
		"a list":              ofStep("run: [./pass, %q]"),
		"before":              ofStep("before: %q, run: ./pass"),
		"after":               ofStep("run: ./pass, after: %q"),
		"after a command":     ofStep("command: [a], after: %q"),
		"after Python":        ofStep("shell: python3, run: a, after: %q"),
		"after the #! of sh":  ofStep(`run: "#!/bin/sh\na", after: %q`),
		"a service's command": ofService("deploy: { command: %q }", func(c service.Config) []string { return c.Command }),
		"a service's before":  ofService("deploy: { before: %q }", func(c service.Config) []string { return c.Before }),
		"a service's process": ofService("deploy: {}\nprocesses: { a: { command: %q } }", func(c service.Config) []string { return c.Processes[0].Command }),
		"a service's job":     ofService("deploy: {}\njobs: { a: { command: %q } }", func(c service.Config) []string { return c.Jobs[0].Command }),
	} {
		t.Run(name, func(t *testing.T) {
			b := newShellBed(t)
			for script, want := range map[string]bool{passes: false, fails: true} {
				line := command(t, script)
				got := b.fails(line[:len(line)-2], line[len(line)-1])
				if got != want {
					t.Errorf("%s: failed is %t", script, got)
				}
			}
		})
	}
}

// The tests of scriptshell show that a shell without pipefail refuses such a script.
func TestShellIsToldOfAPipe(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]bool{
		"a | cat":                  true,
		"x=$(a | cat)":             true,
		"f() { a | cat; }":         true,
		"a | cat; not ( parsable":  true,
		"a || b":                   false,
		"a 'b|c' # | cat":          false,
		"case a in a | b) ;; esac": false,
	} {
		s := parse(t, oneStep(fmt.Sprintf("before: %[1]q, run: a, after: %[1]q", script))).Steps[0]
		shell := scriptshell.Command(nil, want)
		if !slices.Equal(s.Shell, shell) || !slices.Equal(s.After.Shell, shell) {
			t.Errorf("%s: want the shell %q, got %q and %q", script, shell, s.Shell, s.After.Shell)
		}
	}
}
