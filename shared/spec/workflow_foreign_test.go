package spec

import (
	"strings"
	"testing"
)

func TestKeysOfOtherSystems(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ src, want string }{
		"wait as a word":      {"steps: [wait]", "waits for all steps above"},
		"wait as a key":       {"steps: [wait: ~]", "waits for all steps above"},
		"stage":               {"steps: [{run: a, stage: test}]", "waits for all steps above"},
		"group":               {"steps: [{group: a}]", "there are no groups"},
		"plugins":             {"steps: [{run: a, plugins: [b]}]", "plugins do not run here"},
		"reserved key":        {"steps: [{run: a, environment: {A: b}}]", "use env for variables"},
		"nested key":          {"steps: [{run: a, artifacts: {paths: [a], expire_in: 1d}}]", "use expire"},
		"top-level script":    {"before_script: [a]" + justAStep, "use before in defaults"},
		"job of GitLab":       {"unit: {script: [a], after_script: [b]}", "after_script in a step (use after,"},
		"reference":           {"steps: [{run: [!reference [.a, script]]}]", "use a YAML anchor"},
		"beside a reference":  {"unit: {script: [!reference [.a, script]], allow_failure: true}", "use soft_fail"},
		"from_secret":         {"steps: [{run: a, env: {T: {from_secret: t}}}]", "write secrets:"},
		"soft_fail as a list": {"steps: [{run: a, soft_fail: [exit_status: 1]}]", "exit_codes"},
		"variable in if":      {`steps: [{run: a, if: $CI_COMMIT_TAG == "a"}]`, "(use ref.tag)"},
		"actor in if":         {`steps: [{run: a, if: $GITLAB_USER_LOGIN == "a"}]`, "(use run.actor)"},
		"own variable in if":  {`steps: [{run: a, if: $DEPLOY == "a"}]`, "vars.NAME"},
		"build in if":         {`steps: [{run: a, if: build.tag == "a"}]`, "ref.tag"},
		"match":               {"steps: [{run: a, if: ref.tag =~ /^v/}]", "use matches"},
		"negated match":       {"steps: [{run: a, if: ref.tag !~ /^v/}]", "not matches"},
		"job of CircleCI":     {"jobs: {unit: {steps: [store_test_results: {path: a}]}}", "(use tests)"},
		"steps of Woodpecker": {"steps: {unit: {commands: [a]}}", "commands in a step (use run)"},
	} {
		t.Run(name, func(t *testing.T) {
			w, problems := Parse([]byte(preamble+c.src), Options{})
			if w != nil || !strings.Contains(problems.Error(), c.want) {
				t.Errorf("got %v, want %q", problems, c.want)
			}
		})
	}
}

func TestStepsOfOtherSystems(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ keys, want string }{
		"variable of Woodpecker": {`run: git diff $CI_PREV_COMMIT_SHA`, "run.previous_sha"},
		"variable in env":        {`run: a, env: {TAG: $CIRCLE_SHA1}`, "use $SLIPWAY_SHA"},
		"variable from a secret": {`run: a $CI_JOB_TOKEN, secrets: [CI_JOB_TOKEN]`, ""},
		"submodules":             {`run: a, env: {GIT_SUBMODULE_STRATEGY: normal}`, "submodules: true"},
		"submodules are set":     {`run: a, env: {GIT_SUBMODULE_STRATEGY: normal}, checkout: {submodules: true}`, ""},
		"no checkout":            {`run: a, env: {GIT_STRATEGY: none}`, "checkout: false"},
		"depth":                  {`run: a, env: {GIT_DEPTH: "5"}`, "checkout.depth"},
		"dind":                   {`run: a, env: {DOCKER_HOST: "tcp://docker:2376"}`, "docker: private"},
		"remote engine":          {`run: a, env: {DOCKER_HOST: "tcp://docker.example.com:2376"}`, ""},
		"BASH_ENV":               {`run: echo export A=1 >>$BASH_ENV`, "share one shell"},
		"annotation":             {`run: buildkite-agent annotate done`, "slipway step annotate"},
		"halt":                   {`run: circleci-agent step halt`, "use exit 0"},
		"CircleCI's own client":  {`run: circleci config validate`, ""},
		"a command in text":      {`run: echo buildkite-agent`, ""},
		"parameter":              {`run: echo "<< parameters.go >>"`, "nothing replaces << parameters.go >>"},
		"matrix of Buildkite":    {`run: "make {{matrix.os}}"`, "nothing replaces {{matrix.os}}"},
		"Windows":                {`run: a, tags: {os: windows}`, "no agent runs on windows"},
		"macOS in a matrix":      {`run: a, matrix: {os: [linux, darwin]}, tags: {os: "${{ matrix.os }}"}`, "no agent runs on darwin"},
		"queue":                  {`run: a, queue: macos-large`, "another operating system"},
	} {
		t.Run(name, func(t *testing.T) { warns(t, "steps: [{"+c.keys+"}]", c.want) })
	}
}

func TestEachForeignNameHasOneRemedy(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	add := func(place, names string) {
		for _, name := range words(names) {
			if seen[place+name] {
				t.Errorf("%s has %s twice", place, name)
			}
			seen[place+name] = true
		}
	}
	for place, hints := range foreignKeys {
		for names := range hints {
			add(place, names)
		}
	}
	for _, names := range variablesByRemedy {
		add("the environment", names)
	}
}
