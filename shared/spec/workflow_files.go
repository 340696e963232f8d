package spec

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

var outputName = lazyregexp.New(`^[A-Za-z][A-Za-z0-9._-]{0,63}$`)

// outputs reads the outputs of a step: a mapping of name to the key that the
// step sets, or a list of keys that are their own names.
func (p *parser) outputs(n *yaml.Node) map[string]string {
	out := map[string]string{}
	put := func(at *yaml.Node, name, key string) {
		for _, s := range []string{name, key} {
			if !outputName.MatchString(s) {
				p.errorf(at, codeValue, "letters, digits, . _ and -, starting with a letter, at most 64", "an output cannot be called %s", short(s))
				return
			}
		}
		if _, ok := out[name]; ok {
			p.errorf(at, codeDuplicate, "", "the output %s is listed twice", name)
			return
		}
		out[name] = key
	}
	if n.Kind != yaml.MappingNode {
		for _, item := range p.outputList(n) {
			if s, ok := p.text(item, "outputs"); ok {
				put(item, s, s)
			}
		}
		return out
	}
	m := p.pairs(n, "outputs")
	for _, name := range m.list {
		if key, ok := p.text(m.vals[name], "output "+short(name)); ok {
			put(m.keys[name], name, key)
		}
	}
	return out
}

func (p *parser) outputList(n *yaml.Node) []*yaml.Node {
	if n.Kind == yaml.ScalarNode {
		return []*yaml.Node{n}
	}
	items, _ := p.items(n, "outputs")
	return items
}

func (p *parser) artifacts(n *yaml.Node, index int) []ci.ArtifactSpec {
	items := oneOrMore(splitLines(n))
	u := use{kind: expr.Text, step: index}
	out := make([]ci.ArtifactSpec, 0, len(items))
	for i, item := range items {
		if item.Kind == yaml.ScalarNode {
			// Plain paths in a row form one artifact, so that an exclusion applies to them.
			if i == 0 || items[i-1].Kind != yaml.ScalarNode {
				out = append(out, ci.ArtifactSpec{When: "passed"})
			}
			if glob, ok := p.glob(item, "artifacts", u); ok {
				out[len(out)-1].Paths = append(out[len(out)-1].Paths, glob)
			}
			continue
		}
		m := p.mapping(item, artifactKeys)
		if m == nil {
			continue
		}
		a := ci.ArtifactSpec{When: "passed"}
		if v := m.at("paths"); v != nil {
			a.Paths = p.texts(splitLines(v), "paths", func(n *yaml.Node, what string) (string, bool) { return p.glob(n, what, u) })
		}
		if m.keys["paths"] == nil || m.has("paths") && m.at("paths").Kind == yaml.SequenceNode && len(m.at("paths").Content) == 0 {
			p.errorf(item, codeMissing, "", "an artifact needs paths")
		}
		if v := m.at("name"); v != nil {
			if s, ok := p.template(v, "name", u); ok {
				if msg := outside(literal(s), false); msg != "" {
					p.errorf(v, codeValue, "", "the name of an artifact %s", msg)
				}
				a.Name = s
			}
		}
		if v := m.at("when"); v != nil {
			if s, ok := p.oneOf(v, "when", "always", "passed", "failed"); ok {
				a.When = s
			}
		}
		if v := m.at("expire"); v != nil {
			a.Expire, _ = p.duration(v, "expire")
		}
		out = append(out, a)
	}
	return out
}

// literal puts a harmless word in the place of every template.
var templateText = regexp.MustCompile(`\$\{\{.*?\}\}`)

func literal(s string) string { return templateText.ReplaceAllString(s, "x") }

// outside says how a path leaves the place it is below, or "". Absolute ones
// are fine only where abs says so.
func outside(s string, abs bool) string {
	switch {
	case strings.TrimSpace(s) == "":
		return "is empty"
	case path.IsAbs(s) && !abs:
		return "must be relative"
	case strings.ContainsAny(s, "\\\n\r\x00"):
		return "contains a character that is not allowed in a path"
	case strings.HasPrefix(s, "~"):
		return "cannot start with ~"
	case slices.Contains(strings.Split(s, "/"), ".."):
		return "cannot contain .."
	default:
		return ""
	}
}

// maxCaches and a workspace make up caches.MaxResults, the number of versions that a step can pass to its dependents.
const maxCaches = 127

func (p *parser) caches(n *yaml.Node, index int) []ci.CacheSpec {
	items := oneOrMore(n)
	out := make([]ci.CacheSpec, 0, len(items))
	seen := map[string]bool{}
	for _, item := range items {
		if item.Kind == yaml.ScalarNode {
			p.errorf(item, codeType, "as in { path: "+short(item.Value)+", key: NAME }", "a cache must be a mapping, not %s", kindName(item))
			continue
		}
		m := p.mapping(item, cacheKeys)
		if m == nil {
			continue
		}
		c := p.cache(m, use{kind: expr.CacheKey, step: index})
		paths := m.at("path")
		if paths == nil {
			continue
		}
		list := paths.Kind == yaml.SequenceNode
		if list && len(paths.Content) == 0 {
			p.errorf(paths, codeMissing, "", "a cache needs a path")
		}
		for _, v := range oneOrMore(paths) {
			c.Path = p.cachePath(v)
			c.Home = c.InHome()
			if c.Path != "" && seen[path.Clean(c.Path)] {
				p.errorf(v, codeDuplicate, "", "two caches are at %s", short(c.Path))
			}
			seen[path.Clean(c.Path)] = true
			if list {
				out = append(out, keyedByPath(c))
			} else {
				out = append(out, c)
			}
		}
	}
	if len(out) > maxCaches {
		p.errorf(n, codeLimit, "cache fewer, larger directories, or use a workspace", "a step has more than %d caches", maxCaches)
	}
	return out
}

func (p *parser) cachePath(n *yaml.Node) string {
	s, ok := p.text(n, "path")
	if !ok {
		return ""
	}
	rooted := s
	if s == "~" || strings.HasPrefix(s, "~/") { // the agent knows the home directory
		rooted = "/" + s[1:]
	}
	msg := outside(rooted, true)
	if clean := path.Clean(rooted); msg == "" && (clean == "/" || clean == ".") {
		msg = "must be a dedicated directory"
	}
	if strings.Contains(s, "\n") {
		p.errorf(n, codeValue, "write several paths as a list", "the path of a cache has a line break")
	} else if msg != "" {
		p.errorf(n, codeValue, "an absolute path, ~/DIR, or a path below the workspace", "the path of a cache %s", msg)
	}
	return s
}

// cache reads the keys of a cache other than its path.
func (p *parser) cache(m *mapping, u use) ci.CacheSpec {
	c := ci.CacheSpec{Scope: "workflow", Mode: ci.CacheSnapshot}
	for _, key := range []string{"path", "key"} {
		if m.keys[key] == nil {
			p.errorf(m.node, codeMissing, "", "a cache needs a %s", key)
		}
	}
	if v := m.at("key"); v != nil {
		if s, ok := p.template(v, "key", u); ok {
			if strings.TrimSpace(s) == "" {
				p.errorf(v, codeValue, "", "the key of a cache is empty")
			}
			c.Key = s
		}
	}
	if v := m.at("restore"); v != nil {
		for _, text := range p.texts(splitLines(v), "restore", func(n *yaml.Node, what string) (string, bool) { return p.template(n, what, u) }) {
			c.Restore = append(c.Restore, prefixLines(text)...)
		}
	}
	if v := m.at("scope"); v != nil {
		if s, ok := p.oneOf(v, "scope", "tenant", "workflow", "step"); ok {
			c.Scope = s
		}
	}
	if v := m.at("mode"); v != nil {
		if s, ok := p.oneOf(v, "mode", ci.CacheSnapshot, ci.CacheExclusive, ci.CacheShared); ok {
			c.Mode = s
		}
	}
	c.Required = c.OwnCopy()
	if v := m.at("max_size"); v != nil {
		c.MaxSize, _ = p.size(v, "max_size")
	}
	if v := m.at("ttl"); v != nil {
		c.TTL, _ = p.duration(v, "ttl")
	}
	if v := m.at("remote"); v != nil {
		c.Remote, _ = p.boolean(v, "remote")
	}
	return c
}
