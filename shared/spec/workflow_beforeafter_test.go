package spec

import (
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestBeforeSharesTheShell(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		keys, output string
		fails        bool
	}{
		"variables and directory": {`before: [A=1, cd /], run: echo $A $PWD`, "1 /\n", false},
		"failed command":          {`before: "false", run: echo ran`, "", true},
		"failed chain":            {`before: cd /missing && echo in, run: echo ran`, "", true},
		"negation":                {`before: ["! true"], run: echo ran`, "", true},
		"shell without -e":        {`shell: sh, before: ["false", echo more], run: echo ran`, "", true},
		"ends in a comment":       {`before: "true # set up", run: echo ran`, "ran\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			s := parse(t, oneStep(c.keys)).Steps[0]
			out, err := exec.CommandContext(t.Context(), s.Shell[0], slices.Concat(s.Shell[1:], []string{"-c", s.Run})...).Output()
			if string(out) != c.output || (err != nil) != c.fails {
				t.Errorf("%q printed %q and ended with %v", s.Run, out, err)
			}
		})
	}
}

func TestDefaultsByKindOfStep(t *testing.T) {
	t.Parallel()
	w := mustParseSteps(t, `
defaults:
  { image: "a:1", before: setup, after: clean, cache: { path: out, key: k }, if_changed: [src], user: 1000, silence_timeout: 1m, status: true }
templates:
  t: { step: { run: make, after: [], status: false } }
steps:
  - { id: plain, run: make }
  - { id: copy, run: make, matrix: { u: [node] }, shards: 1, user: "${{ matrix.u }}" }
  - { id: template, uses: t }
  - { id: none, run: make, before: [], after: [], cache: [], if_changed: [], user: "", silence_timeout: 0, status: false }
  - { id: command, command: [make], before: [] }
  - { id: process, run: make, executor: process }
  - { id: image, build: . }
  - { id: child, trigger: other }
  - { id: approve, block: true }
finally:
  - { id: last, run: make }
`)
	for id, want := range map[string]string{
		"plain":       "after before cache if_changed silence status user",
		"copy-node-0": "after before cache if_changed silence status user",
		"template":    "before cache if_changed silence user",
		"none":        "",
		"command":     "after cache if_changed silence status user",
		"process":     "after before cache if_changed silence status",
		"image":       "if_changed silence status",
		"child":       "if_changed status",
		"approve":     "status",
		"last":        "after before cache silence status user",
	} {
		s := w.Step(id)
		var got []string
		for key, set := range map[string]bool{
			"before": s.Run == "setup\nmake", "after": s.After != nil, "cache": len(s.Caches) > 0, "if_changed": len(s.IfChanged) > 0,
			"user": s.User != "", "silence": s.SilenceTimeout > 0, "status": s.Status,
		} {
			if set {
				got = append(got, key)
			}
		}
		slices.Sort(got)
		if strings.Join(got, " ") != want {
			t.Errorf("step %s has %v, want %s", id, got, want)
		}
	}
}

func TestKeysThatCannotWorkAreRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ src, want string }{
		"before with command":         {oneStep("before: a, command: [b]"), "POSIX shell"},
		"before with an entrypoint":   {oneStep("before: a"), "POSIX shell"},
		"default before with Python":  {"defaults: {before: a}\nsteps: [{image: a, shell: python3, run: b}]", "before: []"},
		"before with a #! of Python":  {oneStep(`before: a, run: "#!/usr/bin/python3\nb"`), "POSIX shell"},
		"two different #! lines":      {oneStep(`before: "#!/bin/sh\na", run: "#!/bin/bash\nb"`), "their shells differ"},
		"unused default with a fault": {"defaults: {cache: {path: a}}\nsteps: [{block: true}]", "needs a key"},
		"after with build":            {oneStep("build: ., after: a"), "cannot have after"},
		"after with SIGKILL":          {oneStep("run: a, after: b, cancel: {signal: kill}"), "SIGKILL"},
		"matrix value in after":       {oneStep("run: a, after: 'b ${{ matrix.v }}', matrix: {v: [x]}"), "after is never templated"},
		"silence of a trigger":        {oneStep("trigger: a, silence_timeout: 1m"), "cannot have silence_timeout"},
		"user of a process":           {oneStep("executor: process, run: a, user: root"), "cannot have user"},
		"user from a branch":          {oneStep("run: a, user: '${{ ref.name }}'"), "is not a user"},
		"image from a base branch":    {oneStep("image: 'a:${{ pr.base }}'"), "cannot decide what runs"},
		"too many statuses":           {oneStep("run: a, shards: 101, status: true"), "more than 100"},
		"secret without a name":       {oneStep("secrets: [{optional: true}]"), "has no name"},
		"failure of a block":          {preamble + "steps: [{id: a, block: true}, {needs: [{step: a, allow_failure: true}]}]", "without the approval"},
	} {
		t.Run(name, func(t *testing.T) { refused(t, c.src, Options{}, c.want) })
	}
}

func TestLintReadsBeforeAndAfter(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"before", "after"} {
		_, problems := Parse([]byte("timeout: 1m\ndefaults: {"+key+": ./test.sh & wait}\nsteps: [{image: 'a:1', run: a}, {image: 'a:1', run: b}]"), Options{})
		if len(problems) != 1 || problems[0].Code != codeHiddenExit || problems[0].Line != 2 {
			t.Errorf("%s: %v", key, problems)
		}
	}
}

func TestHintsNameAPlaceThatTakesTheKey(t *testing.T) {
	t.Parallel()
	for _, key := range stepKeys.known {
		_, problems := Parse([]byte("{"+key+": x, defaults: {"+key+": x}, steps: [{image: a}]}"), Options{})
		for _, problem := range problems {
			wrongTop := strings.Contains(problem.Hint, "top of the") && !slices.Contains(workflowKeys.known, key)
			wrongDefaults := strings.Contains(problem.Hint, "in defaults") && !slices.Contains(defaultsKeys.known, key)
			if wrongTop || wrongDefaults {
				t.Errorf("%s: %s", key, problem.Hint)
			}
		}
	}
}

func TestOptionalSecretSpellings(t *testing.T) {
	t.Parallel()
	s := parse(t, oneStep("secrets: [{name: db-url, optional: true}, {B: {optional: true, file: true}}, {name: plain}]")).Steps[0]
	want := []ci.SecretRef{{Name: "B", Env: "B", File: true}, {Name: "plain", Env: "name"}}
	got := s.WithoutSecrets([]string{"db-url", "plain"}).Secrets
	if !reflect.DeepEqual(got, want) || s.Secrets[0] != (ci.SecretRef{Name: "db-url", Env: "DB_URL", Optional: true}) {
		t.Errorf("of %+v, an attempt has %+v", s.Secrets, got)
	}
}

func TestConditionAtTheEndOfAfter(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		after string
		warns bool
	}{
		"last item":      {`[clean, '[ "$SLIPWAY_EXIT_CODE" != 0 ] && collect']`, true},
		"single script":  {`test -f log && sh -c 'cat log'`, true},
		"earlier item":   {`['[ -f log ] && collect', clean]`, false},
		"alternative":    {`'[ -f log ] && collect || true'`, false},
		"assertions":     {`test -f a && test -f b`, false},
		"commands":       {`cd logs && collect`, false},
		"only a comment": {`'# nothing'`, false},
	} {
		t.Run(name, func(t *testing.T) {
			_, problems := Parse([]byte("timeout: 1m\ndefaults: {image: 'a:1', after: "+c.after+"}\nsteps: [run: a, run: b]"), Options{})
			warns := len(problems) == 1 && problems[0].Code == codeFinalCondition && problems[0].Line == 2
			if warns != c.warns || (len(problems) > 0) != c.warns {
				t.Errorf("got %v", problems)
			}
		})
	}
}
