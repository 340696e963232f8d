package spec

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// This file warns of steps that cannot pass, because they need another CI system or another operating system.
// `slipway lint` knows both codes.

const (
	codeForeignCommand    = "foreign_command"
	codeUnsupportedSystem = "unsupported_system"
)

const splitHint = "use shards and `slipway step split`"

// foreignCommands has the hints by a program, alone or with its first argument.
var foreignCommands = map[string]string{
	"buildkite-agent":           "see `slipway docs ci/migrating`",
	"buildkite-agent annotate":  "use `slipway step annotate`",
	"buildkite-agent artifact":  "use artifacts, and inputs in the later steps",
	"buildkite-agent meta-data": outputHint,
	"buildkite-agent pipeline":  "use `slipway step upload`",
	"buildkite-agent secret":    "use secrets",
	"buildkite-agent oidc":      "use id_tokens",
	"buildkite-agent step":      "read steps.ID.state in env or if",
	"buildkite-agent lock":      "use the workflow's concurrency",
	"bktec":                     splitHint,
	"circleci tests":            splitHint,
	"circleci step":             "use exit 0, or the step's if",
	"circleci task":             "use exit 0, or the step's if",
	"circleci run":              "use id_tokens for an ID token",
	"circleci env":              "use envsubst",
	"release-cli create":        "call the forge's API with a token from secrets",
}

func (p *parser) lintForeignCommands(sc *script) {
	for _, c := range sc.calls {
		program := strings.Replace(c.name, "circleci-agent", "circleci", 1)
		hint := cmp.Or(foreignCommands[program+" "+cmp.Or(c.args...)], foreignCommands[program])
		if hint != "" {
			p.warnAt(c.at, codeForeignCommand, hint, "%s needs a job of another CI system", strings.TrimSpace(c.name+" "+short(cmp.Or(c.args...))))
		}
	}
}

// lintSystem warns of a tag or a queue that asks for Windows or macOS. The name of a queue is only a sign of that.
func (p *parser) lintSystem(m *mapping, s *ci.Step) {
	if s.Skip != "" || !s.OnAgent() {
		return
	}
	for _, tag := range []string{"os", "platform"} {
		if namesOtherSystem(s.Tags[tag]) {
			p.warnf(firstKey(m, "tags"), codeUnsupportedSystem, linuxOnlyHint, "no agent runs on %s", short(s.Tags[tag]))
		}
	}
	if namesOtherSystem(s.Queue) {
		p.warnf(firstKey(m, "queue"), codeForeign, linuxOnlyHint, "the queue %s seems to be for another operating system", short(s.Queue))
	}
}

func namesOtherSystem(value string) bool {
	starts := func(system string) bool { return strings.HasPrefix(strings.ToLower(value), system) }
	return slices.ContainsFunc([]string{"windows", "macos", "darwin", "osx"}, starts)
}
