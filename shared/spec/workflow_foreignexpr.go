package spec

import (
	"cmp"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// expressionNames turns the remedy for a variable in a script into that for an expression.
var expressionNames = strings.NewReplacer(
	"$SLIPWAY_SHA", "run.sha", "$SLIPWAY_REF", "ref.full", "$SLIPWAY_TAG", "ref.tag", "$SLIPWAY_BRANCH", "ref.branch",
	"$SLIPWAY_BASE_BRANCH", "pr.base", "$SLIPWAY_PR", "pr.number", "$SLIPWAY_EVENT", "run.event",
	"$SHARD_INDEX", "shard.index", "$SHARD_COUNT", "shard.count",
	"set it to ${{ ", "use ", "set it from ${{ ", "use ", " }} in env", "",
)

var matchOperator = lazyregexp.New(`[=!]~`)

// expressionHint returns the equivalent of what an invalid expression has from another CI system, or else hint.
func expressionHint(src, message, hint string) string {
	isSyntaxError := strings.HasPrefix(message, "unexpected token") || strings.HasPrefix(message, "unrecognized character")
	if isSyntaxError && matchOperator.MatchString(src) {
		return `use matches or not matches, as in ref.branch matches "^release"`
	}
	name, unknown := strings.CutPrefix(message, "unknown name ")
	if !unknown {
		return hint
	}
	if name == "build" || name == "pipeline" { // Buildkite, CircleCI
		return cmp.Or(hint, "use ref.branch, ref.tag, run.event, pr.number or params.NAME; a step is steps.ID")
	}
	variable, hasDollar := strings.CutPrefix(name, "$")
	inScript := foreignVariables()[variable]
	inExpression := expressionNames.Replace(inScript)
	switch {
	case inExpression != inScript:
		return inExpression
	case hasDollar:
		return cmp.Or(hint, "an expression cannot read environment variables; use a name such as ref.branch, params.NAME or vars.NAME")
	}
	return hint
}
