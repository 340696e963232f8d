package actions

import (
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/spec"
)

// The codes of problems. All but CodeUnsupported are those of native workflows.
const (
	// CodeUnsupported marks what is valid on GitHub and has no effect, or does not run, on Slipway.
	CodeUnsupported = "not_supported"

	codeLimit      = "limit"
	codeUnknownKey = "unknown_key"
	codeMissing    = "missing"
	codeType       = "type"
	codeValue      = "value"
	codeDuplicate  = "duplicate"
	codeExpression = "expression"
	codeUnknownJob = "unknown_step"
	codeCycle      = "cycle"
	codeConstantIf = "constant_if"
	codeInclude    = "include"
)

// reader reads the nodes of a document, and collects what their expressions refer to.
type reader struct {
	*spec.Document
	refs []actionsexpr.Reference
}

// fields is a mapping with known keys. Keys without a value are left out.
type fields map[string]spec.Pair

func (f fields) at(key string) *yaml.Node { return f[key].Value }

func isNull(n *yaml.Node) bool {
	return n == nil || n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null"
}

// textSize returns the bytes of a tree's values with its aliases written out. Package spec has limited their number.
func textSize(n *yaml.Node) int {
	if n.Kind == yaml.AliasNode {
		return textSize(n.Alias)
	}
	total := len(n.Value)
	for _, child := range n.Content {
		total += textSize(child)
	}
	return total
}

// pairs is Pairs for a node that may be missing or empty.
func (r *reader) pairs(n *yaml.Node, what string) []spec.Pair {
	if isNull(n) {
		return nil
	}
	return r.Pairs(n, what)
}

// fields reads a mapping. known lists its keys, separated by spaces.
func (r *reader) fields(n *yaml.Node, what, known string) fields {
	return r.readFields(n, what, known, r.Errorf)
}

// looseFields is fields for a mapping in which GitHub ignores unknown keys. They are warnings.
func (r *reader) looseFields(n *yaml.Node, what, known string) fields {
	return r.readFields(n, what, known, r.Warnf)
}

func (r *reader) readFields(n *yaml.Node, what, known string, unknown func(n *yaml.Node, code, hint, format string, args ...any)) fields {
	keys, out := strings.Fields(known), fields{}
	for _, pair := range r.pairs(n, what) {
		if key := pair.Key.Value; !slices.Contains(keys, key) {
			unknown(pair.Key, codeUnknownKey, r.Suggest(key, keys), "unknown key %s in %s", brief(key), what)
		} else if !isNull(pair.Value) {
			out[key] = pair
		}
	}
	return out
}

// hasKey reports whether a node is a mapping with a key.
func (r *reader) hasKey(n *yaml.Node, key string) bool {
	return n != nil && n.Kind == yaml.MappingNode && slices.ContainsFunc(r.Pairs(n, ""), func(p spec.Pair) bool { return p.Key.Value == key })
}

// list reads a list, or one value in its place.
func (r *reader) list(n *yaml.Node, what string) []*yaml.Node {
	if isNull(n) {
		return nil
	} else if n.Kind == yaml.ScalarNode {
		return []*yaml.Node{n}
	}
	return r.Items(n, what)
}

// text reads a scalar that has no expressions. A missing one is empty.
func (r *reader) text(n *yaml.Node, what string) string {
	if isNull(n) {
		return ""
	} else if n.Kind != yaml.ScalarNode {
		r.Errorf(n, codeType, "", "%s must be a single value, not a list or mapping", what)
	}
	return n.Value
}

// template reads a scalar with expressions. key names it in GitHub's table of available contexts.
func (r *reader) template(n *yaml.Node, what, key string) string {
	if r.text(n, what) == "" {
		return ""
	}
	r.check(n, key)
	return actionsexpr.Text(scalar(n))
}

var number = regexp.MustCompile(`^[-+]?(\.\d+|\d+(\.\d*)?)([eE][-+]?\d+)?$`)

// scalar returns the value of a scalar by the core schema of YAML 1.2, as GitHub does.
func scalar(n *yaml.Node) any {
	switch tag := n.ShortTag(); {
	case tag == "!!null":
		return nil
	case tag == "!!bool":
		return strings.EqualFold(n.Value, "true")
	case tag != "!!int" && tag != "!!float":
	case number.MatchString(n.Value):
		// Long strings of digits are ids and commits, which a float would round.
		if f, err := strconv.ParseFloat(n.Value, 64); err == nil && math.Abs(f) < 1e15 {
			return f
		}
	case strings.HasPrefix(n.Value, "0x") || strings.HasPrefix(n.Value, "0o"):
		if i, err := strconv.ParseInt(n.Value, 0, 32); err == nil {
			return int(i)
		}
	}
	return n.Value
}

// json returns a node as JSON with its keys in file order, and checks its expressions.
func (r *reader) json(n *yaml.Node, key string) json.RawMessage {
	var parts []string
	switch {
	case isNull(n):
		return json.RawMessage("null")
	case n.Kind == yaml.MappingNode:
		for _, pair := range r.Pairs(n, "") {
			parts = append(parts, encode(pair.Key.Value)+":"+string(r.json(pair.Value, key)))
		}
		return json.RawMessage("{" + strings.Join(parts, ",") + "}")
	case n.Kind == yaml.SequenceNode:
		for _, item := range r.Items(n, "") {
			parts = append(parts, string(r.json(item, key)))
		}
		return json.RawMessage("[" + strings.Join(parts, ",") + "]")
	}
	r.check(n, key)
	return json.RawMessage(encode(scalar(n)))
}

// check reports the mistakes in the expressions of a scalar.
func (r *reader) check(n *yaml.Node, key string) {
	segments, err := actionsexpr.Split(n.Value)
	if err != nil {
		r.Errorf(n, codeExpression, "", "%v", err)
	}
	for _, s := range segments {
		if s.IsExpr {
			r.checkExpression(within(n, s.Offset), s.Text, key)
		}
	}
}

// within returns the position of an offset in a scalar, as far as its style lets that be known.
func within(n *yaml.Node, offset int) *yaml.Node {
	before := n.Value[:offset]
	switch {
	case n.Style&yaml.LiteralStyle != 0:
		return &yaml.Node{Line: n.Line + 1 + strings.Count(before, "\n"), Column: 1}
	case n.Style == 0 && !strings.Contains(before, "\n"):
		return &yaml.Node{Line: n.Line, Column: n.Column + len([]rune(before))}
	}
	return n
}

// inJob is the key for everything that the runner evaluates.
const inJob = "jobs.<job_id>.steps.run"

func (r *reader) checkExpression(at *yaml.Node, src, key string) {
	if src == "" {
		r.Errorf(at, codeExpression, "", "the expression is empty")
		return
	}
	node, err := actionsexpr.Parse(src)
	if err != nil {
		r.Errorf(at, codeExpression, "", "invalid expression %q: %v", brief(src), err)
		return
	}
	contexts, special := available(key)
	refs := node.References()
	for _, ref := range refs {
		if !slices.Contains(contexts, ref.Context) {
			r.Errorf(at, codeExpression, "it has "+strings.Join(contexts, ", "), "the context %s is not available here", brief(ref.Context))
		}
		r.checkMember(at, ref)
	}
	for _, name := range []string{"always", "cancelled", "failure", "success", "hashFiles"} {
		lower := strings.ToLower(name)
		if node.Calls(lower) && !slices.Contains(special, lower) {
			r.Errorf(at, codeExpression, "", "the function %s is not available here", name)
		}
	}
	r.adviseOnExpression(at, src)
	r.refs = append(r.refs, refs...)
}

// condition reads an if, and returns it as one expression without ${{ }}.
func (r *reader) condition(n *yaml.Node, key string) string {
	text := strings.TrimSpace(r.text(n, "if"))
	if !hasExpression(text) {
		if n != nil && n.ShortTag() == "!!bool" {
			text = strings.ToLower(text)
		}
		if text != "" {
			r.checkExpression(n, text, key)
		}
		return text
	}
	r.check(n, key)
	segments, _ := actionsexpr.Split(text)
	if len(segments) == 1 {
		return segments[0].Text
	}
	r.Warnf(n, codeConstantIf, "put the whole condition into one ${{ }}", "this condition is text with expressions in it, so it is always true")
	return actionsexpr.Unwrap(text)
}
