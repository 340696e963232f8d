package spec

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// This file holds the short spellings that people bring from other CI systems.

// oneOrMore returns the items of a list, or the node itself if it is not a list.
func oneOrMore(n *yaml.Node) []*yaml.Node {
	if n = deref(n); n.Kind != yaml.SequenceNode {
		return []*yaml.Node{n}
	}
	items := make([]*yaml.Node, len(n.Content))
	for i, c := range n.Content {
		items[i] = deref(c)
	}
	return items
}

// scriptText reads run, before or after: a script, or a list of commands that become its lines.
func (p *parser) scriptText(n *yaml.Node, key string) string {
	var lines []string
	before := p.count()
	for _, item := range oneOrMore(n) {
		switch {
		case item.Kind == yaml.MappingNode:
			p.errorf(item, codeType, `quote a command that contains ": "`, "%s must be a script or a list of commands, not a mapping", key)
		case item.Kind == yaml.SequenceNode:
			lines = append(lines, p.scriptText(item, key)) // an alias of shared commands
		case isNull(item):
			p.errorf(item, codeValue, "write a command or remove the item", "%s has an empty item", key)
		default:
			restoreNegation(item)
			p.script(item, key)
			lines = append(lines, item.Value)
		}
	}
	script := strings.Join(lines, "\n")
	if strings.TrimSpace(script) == "" && p.count() == before {
		p.errorf(n, codeValue, "", "%s is empty", key)
	}
	return script
}

// variables reads env: a mapping, or a list of NAME=VALUE.
func (p *parser) variables(n *yaml.Node) *mapping {
	if n = deref(n); n.Kind != yaml.SequenceNode {
		return p.pairs(n, "env")
	}
	pairs := &yaml.Node{Kind: yaml.MappingNode, Line: n.Line, Column: n.Column}
	for _, item := range oneOrMore(n) {
		name, value, ok := strings.Cut(item.Value, "=")
		switch {
		case item.Kind == yaml.MappingNode && len(item.Content) == 2:
			pairs.Content = append(pairs.Content, item.Content...)
		case item.Kind == yaml.ScalarNode && ok:
			pairs.Content = append(pairs.Content, textNode(item, name), textNode(item, value))
		default:
			p.errorf(item, codeType, "steps inherit no variables from the host", "an item of env must be NAME=VALUE, not %s", kindName(item))
		}
	}
	return p.pairs(pairs, "env")
}

// submodules reads true, false, or recursive. Submodules are always checked out recursively.
func (p *parser) submodules(n *yaml.Node) bool {
	switch {
	case n.Kind == yaml.ScalarNode && n.Value == "recursive":
		return true
	case n.Kind == yaml.ScalarNode && n.ShortTag() == "!!bool":
		return strings.EqualFold(n.Value, "true")
	}
	p.errorf(n, codeType, "", "submodules must be true, false or recursive, not %s", kindName(n))
	return false
}

// signalNumbers are those of Linux on amd64 and arm64.
var signalNumbers = map[string]string{
	"1": "SIGHUP", "2": "SIGINT", "3": "SIGQUIT", "9": "SIGKILL", "10": "SIGUSR1", "12": "SIGUSR2", "15": "SIGTERM", "28": "SIGWINCH",
}

// signalName returns SIGTERM for 15, term or SIGTERM.
func signalName(text string) string {
	return cmp.Or(signalNumbers[text], "SIG"+strings.TrimPrefix(strings.ToUpper(text), "SIG"))
}

// textNode returns a string scalar at the position of another node.
func textNode(at *yaml.Node, text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text, Line: at.Line, Column: at.Column}
}

// retryCount reads retry: N, which adds N retries of the step's own failures to the
// default rules. 0 and false disable all retries.
func (p *parser) retryCount(n *yaml.Node) []ci.RetryRule {
	if n.ShortTag() == "!!bool" && strings.EqualFold(n.Value, "false") {
		return []ci.RetryRule{}
	}
	if _, err := strconv.Atoi(n.Value); err != nil {
		p.errorf(n, codeType, "as in retry: 2", "retry must be a number of retries or a list of rules, not %s", kindName(n))
		return nil
	}
	limit, _ := p.integer(n, "retry", 0, retryLimitMax)
	if limit == 0 {
		return []ci.RetryRule{}
	}
	own := []ci.Reason{ci.ReasonExitCode, ci.ReasonOOM, ci.ReasonTimeout, ci.ReasonNoReport, ci.ReasonReportedFailure}
	return append(defaultRetry(), ci.RetryRule{On: own, Limit: limit, Backoff: defaultBackoff})
}

var (
	durationTerm  = regexp.MustCompile(`([0-9.])\s*([A-Za-z]+)\s*`)
	durationJoint = regexp.MustCompile(`([A-Za-z])(?:,\s*(?:and\s+)?|\s+and\s+)([0-9])`)
	calendarUnit  = regexp.MustCompile(`(?i)[0-9]\s*(mo|y)`)
	durationUnits = map[string]string{
		"msec": "ms", "msecs": "ms", "millisecond": "ms", "milliseconds": "ms",
		"sec": "s", "secs": "s", "second": "s", "seconds": "s",
		"min": "m", "mins": "m", "minute": "m", "minutes": "m",
		"hr": "h", "hrs": "h", "hour": "h", "hours": "h",
		"day": "d", "days": "d",
		"wk": "w", "wks": "w", "week": "w", "weeks": "w",
	}
)

// compactDuration turns "1 hour and 30 minutes" into "1h30m". It leaves a single capital
// letter alone, because M can mean months.
func compactDuration(s string) string {
	s = durationJoint.ReplaceAllString(strings.TrimSpace(s), "$1 $2")
	return durationTerm.ReplaceAllStringFunc(s, func(term string) string {
		unit := strings.TrimSpace(term[1:])
		if symbol, ok := durationUnits[strings.ToLower(unit)]; ok {
			unit = symbol
		}
		return term[:1] + unit
	})
}
