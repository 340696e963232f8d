package spec

import (
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// glob reads a pattern of files below the workspace.
func (p *parser) glob(n *yaml.Node, what string, u use) (string, bool) {
	s, ok := p.template(n, what, u)
	if !ok {
		return "", false
	}
	if msg := badGlob(strings.TrimPrefix(literal(s), "!")); msg != "" {
		p.errorf(n, codeValue, "it is below the workspace", "%s: %s %s", what, short(s), msg)
		return "", false
	}
	p.mistake(n, what, glob.Trees, path.Clean(strings.TrimPrefix(literal(s), "!")))
	return s, true
}

func badGlob(s string) string {
	if msg := outside(s, false); msg != "" {
		return msg
	}
	if !glob.Valid(s) {
		return "is not a valid pattern"
	}
	return ""
}

// filter reads key and key-ignore. The first holds globs, or include and exclude.
func (p *parser) filter(m *mapping, key string) (f ci.Filter) {
	var written []writtenPattern
	before := p.errors
	add := func(n *yaml.Node, what string, exclude bool) {
		if n == nil {
			return
		}
		p.nonEmpty(splitLines(n), what, func(n *yaml.Node, what string) (string, bool) {
			for _, text := range p.patterns(n, what) {
				if rest, negated := strings.CutPrefix(text, "!"); exclude && negated {
					text = rest
				} else if exclude {
					text = "!" + text
				}
				f, written = append(f, text), append(written, writtenPattern{text, n})
			}
			return "", false
		})
		if len(f) > MaxPatterns {
			p.errorf(n, codeLimit, "", "%s has more than %d patterns", key, MaxPatterns)
		}
	}
	if n := m.at(key); n != nil && n.Kind == yaml.MappingNode {
		both := p.mapping(n, filterKeys)
		add(both.at("include"), key, false)
		add(both.at("exclude"), key, true)
	} else {
		add(n, key, false)
	}
	add(m.at(key+"-ignore"), key+"-ignore", true)
	if other := map[string]string{"branches": "tags", "tags": "branches"}[key]; p.errors == before {
		p.lintFilter(key, written, other != "" && (m.has(other) || m.has(other+"-ignore")))
	}
	return f
}

// patterns reads one item of a filter. A ref cannot contain a space, so there a space separates patterns.
func (p *parser) patterns(n *yaml.Node, what string) (all []string) {
	s, ok := p.brief(n, what, maxPattern)
	if !ok {
		return nil
	}
	fields := []string{s}
	if filterKind(what) == glob.Refs {
		fields = glob.Fields(s)
	}
	for _, field := range fields {
		if text, ok := p.pattern(n, what, field); ok {
			all = append(all, text)
		}
	}
	return all
}

func (p *parser) pattern(n *yaml.Node, what, s string) (string, bool) {
	text, negated := strings.CutPrefix(s, "!")
	alternatives := 1
	for _, group := range strings.Split(text, "{")[1:] {
		alternatives = min(alternatives*(strings.Count(group, ",")+1), maxAlternatives+1)
	}
	switch kind := filterKind(what); {
	case !glob.Valid(text):
		p.errorf(n, codeValue, "as in main, release/** or docs/*.md", "%s: %s is not a valid glob", what, short(s))
	case alternatives > maxAlternatives:
		p.errorf(n, codeLimit, "write several patterns", "%s: the braces expand to more than %d alternatives", what, maxAlternatives)
	case kind == glob.Refs && strings.HasPrefix(text, "refs/"):
		p.errorf(n, codeValue, "leave out refs/heads/ or refs/tags/", "%s matches short names, such as main", what)
	default:
		p.mistake(n, what, kind, strings.TrimPrefix(text, "./"))
		if text = glob.Clean(text); negated {
			text = "!" + text
		}
		return text, true
	}
	return "", false
}

// splitLines reads a text of several lines as a list with an item on each, as GitHub's actions do.
// It also splits the items of a list, and returns any other node unchanged.
func splitLines(n *yaml.Node) *yaml.Node {
	multiline := func(item *yaml.Node) bool {
		item = deref(item)
		return item.Kind == yaml.ScalarNode && strings.Contains(item.Value, "\n")
	}
	items := oneOrMore(n)
	if !slices.ContainsFunc(items, multiline) {
		return n
	}
	list := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Line: n.Line, Column: n.Column}
	for _, item := range items {
		if !multiline(item) {
			list.Content = append(list.Content, item)
			continue
		}
		pending := ""
		for line := range strings.Lines(deref(item).Value) {
			pending += line
			if strings.LastIndex(pending, "${{") > strings.LastIndex(pending, "}}") {
				continue // the expression ends on a later line
			}
			text := strings.TrimSpace(pending)
			pending = ""
			if text != "" && !strings.HasPrefix(text, "#") {
				list.Content = append(list.Content, textNode(item, text))
			}
		}
		if pending != "" {
			list.Content = append(list.Content, textNode(item, pending))
		}
	}
	return list
}
