package actions

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

func testScope() scope {
	return newScope(decodeObject(`{
		"inputs": {"n": 1, "loop": "inputs.loop == 1", "text": "${{ secrets.X }}", "list": ["a", null, {"k": "v"}], "Mixed-Case": true},
		"needs": {"a": {"result": "success"}, "b": {"result": "failure"}}}`))
}

func TestExpressions(t *testing.T) {
	t.Parallel()
	for template, want := range map[string]string{
		"${{ inputs.n == '1' }} ${{ 'A' == 'a' }} ${{ null == 0 }} ${{ '' == false }}": "true true true true",
		"${{ null == null }} ${{ null != null }} ${{ inputs.missing.more }}|":          "true false |",
		"${{ inputs.loop == 1 }} ${{ contains(fromJSON('[1]'), inputs.loop) }}":        "false false",
		"${{ fromJSON(inputs.n) }} ${{ fromJSON('{os: [''a'', 2,]}').os[1] }}":         "1 2",
		"${{ inputs.text }}": "${{ secrets.X }}",
		"${{ inputs.mixed-case }} ${{ inputs['MIXED-CASE'] && 'x' || 'y' }}":            "true x",
		"${{ contains(needs.*.result, 'failure') }} ${{ join(needs.*.result, '+') }}":   "true success+failure",
		"${{ inputs.list[inputs.n] }}|${{ inputs.list[0] }}|${{ inputs.list[9] }}":      "|a|",
		"${{ inputs.list == null }} ${{ inputs.list != '' }} ${{ needs.a == needs.a }}": "false true true",
		"${{ format('{0} }}', 'it''s') }} ${{ 3.10 }} ${{ toJSON(needs.a.result) }}":    `it's } 3.1 "success"`,
		"${{ 2 > '10' }} ${{ '2' > '10' }} ${{ 'x' > 1 }} ${{ 'x' != 1 }}":              "false true false true",
	} {
		if got, err := testScope().text(template); got != want || err != nil {
			t.Errorf("%s = %q, %v; want %q", template, got, err, want)
		}
	}
}

func TestExpressionsAreBounded(t *testing.T) {
	t.Parallel()
	nest := func(open, closing string, n int) string {
		return "${{ " + strings.Repeat(open, n) + `'"'` + strings.Repeat(closing, n) + " }}"
	}
	for template, want := range map[string]string{
		nest("format('{0}{0}{0}{0}{0}{0}{0}{0}', ", ")", 40): "too much data",
		nest("toJSON(", ")", 45):                             "too much data",
		nest("!", "", 60):                                    "nested deeper",
		nest("(", ")", 20_000):                               "the limit is",
		"${{ format('}x', 1) }}":                             "invalid",
		"${{ hashFiles('/**') }}":                            "not available",
		"${{ secrets.X }}":                                   "not available",
		"${{ 'a }}":                                          "not closed",
	} {
		if _, err := testScope().text(template); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %v, want %q", template, err, want)
		}
	}
}

func FuzzExpression(f *testing.F) {
	f.Add("${{ join(fromJSON('[1, null, {}]').*.x, inputs.list) }}")
	f.Add("a${{ inputs.loop < inputs.n || startsWith(needs, format('{0}', 1)) }}")
	f.Fuzz(func(t *testing.T, template string) {
		if text, err := testScope().text(template); err == nil && len(text) > actionsexpr.MaxValue+len(template) {
			t.Errorf("a result of %d bytes", len(text))
		}
	})
}
