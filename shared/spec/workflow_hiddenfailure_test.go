package spec

import (
	"fmt"
	"strings"
	"testing"
)

func TestWarningsOfHiddenFailures(t *testing.T) {
	t.Parallel()
	const pipe = "a pipe hides the failure of "
	for name, c := range map[string]struct{ keys, want string }{
		"pipe in the default shell": {`run: "./t.sh | tee log"`, ""},
		"pipe in a named shell":     {`shell: sh, run: "./t.sh | tee log"`, ""},
		"substitution in Bash":      {`shell: bash, run: "x=$(make; cat out)"`, "no -e inside $( )"},
		"substitution by default":   {`run: "x=$(make; cat out)"`, ""},
		"substitution with set -e":  {`run: "x=$(set -e; make; cat out)"`, ""},
		"second shell of a matrix":  {`matrix: {sh: [bash, bash -e]}, shell: "${{ matrix.sh }}", run: "make | tee log"`, pipe},
		"pipe into a log":           {`shell: sh -e, run: "./t.sh 2>&1 | tee log"`, pipe + "t.sh (remove -e from the shell"},
		"pipe with Bash":            {`shell: bash -e, run: "make | tee log"`, "start the script with set -o pipefail"},
		"pipe into a filter":        {`shell: sh -e, run: "make | grep -v noise"`, pipe + "make"},
		"pipe from a group":         {`shell: sh -e, run: "{ echo bad; exit 1; } | tee log"`, pipe},
		"pipe from a file":          {`shell: sh -e, run: "cat schema.sql | psql"`, pipe + "cat"},
		"pipe from a listing":       {`shell: sh -e, run: "find tests -name '*.sh' | xargs -r shellcheck"`, pipe + "find"},
		"pipe from all files":       {`shell: sh -e, run: "find . -name '*.sh' | xargs -r shellcheck"`, ""},
		"assertion with a message":  {`run: ["test -f app && echo built", make]`, "ignores a failed check"},
		"condition with a message":  {`run: ["test -z $A && echo not found", make]`, ""},
		"exit from an item":         {`run: ["[ -d docs ] || exit 0\nmake docs", make test]`, "also skips the later items"},
		"exit from a subshell":      {`run: ["([ -d docs ] || exit 0\nmake docs)", make test]`, ""},
		"exit from the step":        {`run: ["[ -d docs ] || exit 0", make docs]`, ""},
		"escape of Buildkite":       {`run: "make || rc=$$?"`, "write a single $"},
		"process ID":                {`run: "make >/tmp/$$.log; psql -c 'DO $$BEGIN END$$'"`, ""},
		"test for Buildkite":        {`run: 'if [ -n "$BUILDKITE" ]; then make; fi'`, "use $CI"},
		"pipe from a check":         {`shell: sh -e, run: "git diff --exit-code | head"`, pipe + "git"},
		"pipe in a nested shell":    {`shell: bash -eo pipefail, run: "sh -c 'make | tee log'"`, "run it with bash"},
		"pipe in a command":         {`command: [sh, -ec, "make | tee log"]`, pipe},
		"pipefail in a subshell":    {`shell: bash -e, run: "(set -o pipefail); make | tee log"`, pipe},
		"pipes warn once":           {`shell: sh -e, run: ["a | b", "c | d"]`, pipe + "a"},
		"pipefail":                  {`shell: sh -e, run: "set -euo pipefail; make | tee log"`, ""},
		"pipe from echo":            {`shell: sh -e, run: "echo $T | docker login --password-stdin"`, ""},
		"pipe that reports":         {`shell: sh -e, run: "ls | wc -l; git log | head -1; cc --version | head -1"`, ""},
		"pipe that asks":            {`shell: sh -e, run: "if dpkg -l | grep x; then a; fi; curl u | grep -q ok"`, ""},
		"pipe that is ignored":      {`shell: sh -e, run: "a | tee log || true; { b || true; } | tee log"`, ""},
		"pipe whose status is read": {`shell: bash -e, run: "a | tee log; exit ${PIPESTATUS[0]}"`, ""},
		"pipe of another language":  {`shell: python3, run: "a | b"`, ""},
		"negation in a script":      {`run: "! grep x f\nmake"`, "after !"},
		"negation at the end":       {`run: "make\n! grep x f"`, ""},
		"chain of checks":           {`run: ["test -f a && test -f b", make]`, "looks like a condition"},
		"chain that is a condition": {`run: "[ -f a ] && make\nmake"`, ""},
		"chain that prepares":       {`run: "apt-get update && apt-get install x\nmake"`, ""},
		"export":                    {`run: "export T=$(vault read t)"`, "export hides the failure of vault"},
		"export of a fact":          {`run: "export D=$(date) P=$(go env GOPATH)"`, ""},
		"server in the background":  {`run: "serve &\nmake\nkill $!\nwait"`, ""},
		"job at the end":            {`run: "make &"`, "without waiting"},
		"deliberate set +e":         {`run: ["set +e", a, b]`, ""},
		"redirection with exec":     {`run: ["exec 2>&1", "exec make"]`, ""},
		"variable of GitLab":        {`run: "a $CI_COMMIT_BRANCH"`, "use $SLIPWAY_BRANCH"},
	} {
		t.Run(name, func(t *testing.T) { warns(t, "steps: [{"+c.keys+"}]", c.want) })
	}
	warns(t, "templates: {t: {step: {shell: sh -e, run: make | tee log}}}\nsteps: [{uses: t}, {uses: t}]", pipe)
}

func TestWarningsOfCommandLists(t *testing.T) {
	t.Parallel()
	for _, list := range []string{
		"./a.sh, ./b.sh", "ci/a, ci/b", "./lint, ./test", "make a, make b", "./a.sh, npm test", "make, make test", "flake8, pytest",
		"./a.sh, pytest", "make, ./b.sh", "sh, a.sh, b.sh", "sh, -c, make a, make b", "make, a, '&&', make, b", "./a.sh, ./test.py",
	} {
		t.Run(list, func(t *testing.T) { warns(t, "steps: [{command: ["+list+"]}]", "does not run (use run") })
	}
	for _, list := range []string{
		"make, test", "sh, ./a.sh", "shellcheck, a.sh, b.sh", "go, test, ./...", "./a.sh, ./tests", "./a.sh, --script, b.sh", "./retry.sh, ./a.sh",
		"npx, jest", "./a.sh, two words", "echo, make it", "bin/rails, test", "python, scripts/a.py", "./a.sh, ci/config.yaml", `sh, -c, '. $0', a.sh`,
	} {
		t.Run(list, func(t *testing.T) { warns(t, "steps: [{command: ["+list+"]}]", "") })
	}
}

func TestHiddenFailuresOfAServiceFile(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ keys, want string }{
		"pipe in a string": {`before: "migrate | tee log"`, ""},
		"pipe":             {`before: [sh, -ec, "migrate | tee log"]`, "a pipe hides the failure of migrate (run it with bash -eo pipefail -c"},
		"list of scripts":  {`before: [./migrate.sh, ./seed.sh]`, "join the commands with &&"},
		"shell without -e": {`command: [sh, -c, "migrate; serve"]`, "continues after migrate fails"},
		"entrypoint":       {`command: [./entrypoint.sh, ./start.sh]`, ""},
		"health check":     {`health: {command: "curl u | grep ok"}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			src := fmt.Sprintf("service: a\ndeploy: {port: 80, %s}", c.keys)
			_, problems := ParseService([]byte(src), Options{})
			oneWarning(t, src, problems, c.want)
		})
	}
}

func TestUnquotedNegationIsKept(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte(preamble+"steps:\n- if: ! run.fork\n  run: &r\n  - ! grep x f\n  - make\n- run: *r"), Options{})
	if w == nil || w.Steps[0].If != "! run.fork" {
		t.Fatalf("got %+v, %v", w, problems)
	}
	for _, s := range w.Steps {
		if s.Run != "! grep x f\n"+statusCheck+"make" {
			t.Errorf("the script is %q", s.Run)
		}
	}
}

// The shell parser accepts 10,000 levels. Each command of a chain is one, and a subshell in a pipe is two.
func TestLongScriptsAreExamined(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]string{
		"chain":   strings.Repeat("a&&", 9_990) + "a|b",
		"pipe":    strings.Repeat("a|", 9_990) + "a",
		"nesting": strings.Repeat("( ", 4_990) + "a|b" + strings.Repeat(")|:", 4_990),
	} {
		t.Run(name, func(t *testing.T) { scriptWarns(t, "shell: sh -e", run, "a pipe hides") })
	}
}
