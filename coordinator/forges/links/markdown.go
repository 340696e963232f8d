package links

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// maxListedConditions keeps a comment below the forges' size limit.
const maxListedConditions = 50

// Code returns text as a Markdown code span that is also safe in a table cell. It cannot
// contain markup, mention a user or start a command.
func Code(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) })
	if len(words) == 0 {
		return ""
	}
	return "`" + ci.Cut(strings.NewReplacer("`", "'", "|", "¦").Replace(strings.Join(words, " ")), 500) + "`"
}

// VerdictTable returns the conditions of a verdict as a Markdown table, the unmet ones first.
func VerdictTable(v policy.Verdict) string {
	if len(v.Conditions) == 0 {
		return "No conditions apply.\n"
	}
	conditions := v.Unmet()
	for _, c := range v.Conditions {
		if c.Met {
			conditions = append(conditions, c)
		}
	}
	var b strings.Builder
	b.WriteString("| Result | Condition | To clear it | Source |\n|---|---|---|---|\n")
	for _, c := range conditions[:min(len(conditions), maxListedConditions)] {
		result := "**unmet**"
		switch {
		case c.Waived:
			result = "waived"
		case c.Warning:
			result = "**warning**"
		case c.Met:
			result = "met"
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", result, Code(c.Why), Code(c.Remedy), Code(c.Source))
	}
	if more := len(conditions) - maxListedConditions; more > 0 {
		fmt.Fprintf(&b, "\n%d more conditions are not shown.\n", more)
	}
	return b.String()
}
