package spec

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

const codeSelector = "unmatched_selector"

// Names lists what the selectors of a policy or a service file can name on a server.
type Names struct {
	Tenants, Services []string
	Repos             []string                // OWNER/NAME, in lower case
	Environments      map[string]service.Tier // by name
}

// of returns the names of a kind: tenant, environment, service or repo.
func (n *Names) of(kind string) []string {
	if kind == "environment" {
		return slices.Sorted(maps.Keys(n.Environments))
	}
	return map[string][]string{"tenant": n.Tenants, "service": n.Services, "repo": n.Repos}[kind]
}

var (
	wildcards    = regexp.MustCompile(`\[[^\]]*\]|[*?]`)
	nameSelector = regexp.MustCompile(`^[a-z0-9._-]*$`)
	repoSelector = regexp.MustCompile(`^[\w.-]*(/[\w.-]*)?$`)
)

const selectorHint = "names are in lower case, and a pattern has only *, ? and [a-z]"

// selector warns of a pattern under applies that selects nothing.
func (p policyParser) selector(n *yaml.Node, key, pattern string) {
	text := wildcards.ReplaceAllString(pattern, "x")
	switch {
	case key == "branch":
		p.branchSelector(n, strings.TrimPrefix(pattern, "refs/heads/"))
	case key == "repo" && !validRepoPattern(pattern):
		// scope reports an error
	case key == "repo" && (!repoSelector.MatchString(text) || strings.HasSuffix(text, ".git")):
		p.warnf(n, codeSelector, "as in acme/api or acme/*, without a host or .git", "repo: %s matches no OWNER/NAME", short(pattern))
	case key == "repo":
		p.existing(n, key, strings.ToLower(pattern))
	case !nameSelector.MatchString(text) || strings.Contains(pattern, ".*") && key != "tenant":
		p.warnf(n, codeSelector, selectorHint, "%s: %s matches no valid name", key, short(pattern))
	default:
		p.existing(n, key, pattern)
	}
}

func validRepoPattern(pattern string) bool {
	return (strings.Contains(pattern, "*") || strings.Count(pattern, "/") == 1) && !strings.Contains(pattern, ":")
}

func (p policyParser) branchSelector(n *yaml.Node, pattern string) {
	if !glob.Valid(pattern) {
		return // an unpaired brace is an ordinary character here
	}
	p.mistake(n, "branch", glob.Refs, pattern)
	missed := func(name string) bool { return !policy.Matches([]string{pattern}, name) }
	if p.mergesAutomatically && slices.ContainsFunc(glob.Examples(glob.Clean(pattern)), missed) {
		p.warnf(n, codeSelector, "use only *, ? and [a-z]", "branch: a policy with auto_merge: true reads %s literally", short(pattern))
	}
}

// existing warns of a pattern that matches nothing on the server. It may still be meant for a later addition.
func (p policyParser) existing(n *yaml.Node, kind, pattern string) {
	if p.names == nil {
		return
	}
	known := p.names.of(kind)
	if !slices.ContainsFunc(known, func(name string) bool { return policy.Matches([]string{pattern}, name) }) {
		p.warnf(n, codeSelector, p.nameHint(pattern, known), "no %s matches %s", kind, short(pattern))
	}
}

func (p policyParser) nameHint(name string, known []string) string {
	if hint := p.suggestion(name, known); hint != "" {
		return hint
	}
	return "correct it, unless it will be created later"
}

// upstream reads an environment of promote.from, which is a name and not a pattern.
func (p policyParser) upstream(n *yaml.Node, what string) (string, bool) {
	name, ok := p.line(n, what)
	if ok && service.CheckName(what, name) != nil {
		p.warnf(n, codeSelector, "list environments by name", "from: %s is not a valid name, so the gate never opens", short(name))
	} else if ok {
		p.existing(n, "environment", name)
	}
	return name, ok
}

// tiers warns if the environments that a policy selects exist, and all have other tiers than it selects.
func (p policyParser) tiers(m *mapping, s policy.Scope) {
	if p.names == nil || len(s.Tiers) == 0 {
		return
	}
	var others []string
	for _, name := range p.names.of("environment") {
		if tier := string(p.names.Environments[name]); policy.Matches(s.Environments, name) {
			if slices.Contains(s.Tiers, tier) {
				return
			}
			others = append(others, name+" is "+tier)
		}
	}
	if len(others) > 0 {
		p.warnf(m.at("tier"), codeSelector, "`slipway env set` changes the tier of an environment",
			"no selected environment has this tier: %s", strings.Join(others[:min(len(others), 5)], ", "))
	}
}

// denyDomain returns what a name of a deny rule can stand for.
func (p policyParser) denyDomain(r expr.Ref) expr.Domain {
	numbers := func(low, high int) (d expr.Domain) {
		for i := low; i <= high; i++ {
			d.Values = append(d.Values, fmt.Sprint(i))
		}
		d.Hint = func(string) string { return fmt.Sprintf("it is between %d and %d", low, high) }
		return d
	}
	switch name := strings.TrimSuffix(r.String(), "."); name {
	case "tier":
		return expr.Domain{Values: []string{string(service.TierDevelopment), string(service.TierStaging), string(service.TierProduction)}}
	case "now.weekday":
		return expr.Domain{Values: words(`mon tue wed thu fri sat sun`)}
	case "now.hour":
		return numbers(0, 23)
	case "now.day":
		return numbers(1, 31)
	case "now.month":
		return numbers(1, 12)
	case "release.ref":
		return fullRef
	case "release.files":
		return expr.Domain{
			Allows: func(path string) bool {
				return !strings.Contains(path, "*") && (path == "" || glob.Clean(path) == path)
			},
			Hint: func(string) string {
				return `paths have no wildcards and no leading / or ./; write hasPrefix(#, "DIR/")`
			},
		}
	case "tenant", "environment", "service":
		if p.names != nil && len(p.names.of(name)) > 0 {
			return expr.Domain{Values: p.names.of(name), Hint: func(value string) string { return p.nameHint(value, p.names.of(name)) }}
		}
	}
	return expr.Domain{}
}

// adviseDeny warns of a deny rule that cannot work as it reads.
func (p policyParser) adviseDeny(u use) {
	for _, o := range p.outlines(expr.NewEnv(p.w), u) {
		if !p.doubts(o, u, p.denyDomain) {
			p.contradiction(o, u, p.denyDomain)
		}
	}
}

// CheckServiceNames warns of the names in a valid service file that select nothing. A file often names what
// does not exist yet, so only a name that resembles an existing one is a warning. names may be empty.
func CheckServiceNames(src []byte, file string, names Names) Problems {
	_, problems := parseWith(src, Options{File: file}, func(p *parser, root *yaml.Node) {
		top := p.pairs(root, "the file")
		if top == nil {
			return
		}
		sections, listed := []*mapping{top}, map[string]*yaml.Node{}
		eachScalar(top.at("pipeline"), func(n *yaml.Node) { listed[n.Value] = n })
		if v := top.at("environments"); v != nil {
			for _, item := range oneOrMore(v) {
				sections = append(sections, p.environmentSections(item, listed)...)
			}
		}
		environments := names.of("environment")
		unlisted := slices.DeleteFunc(slices.Clone(environments), func(name string) bool { return listed[name] != nil })
		for name, n := range listed {
			if !slices.Contains(environments, name) {
				p.misspelled(n, "environment", name, unlisted)
			}
		}
		for _, m := range sections {
			p.serviceRelations(m, names, environments)
		}
	})
	return problems.Warnings()
}

// environmentSections records the names in an item of environments, and returns their settings.
func (p *parser) environmentSections(item *yaml.Node, listed map[string]*yaml.Node) (sections []*mapping) {
	if item.Kind != yaml.MappingNode {
		listed[item.Value] = item
		return nil
	}
	m := p.pairs(item, "environments")
	for _, name := range m.list {
		if listed[name] = m.keys[name]; m.vals[name].Kind == yaml.MappingNode {
			sections = append(sections, p.pairs(m.vals[name], name))
		}
	}
	return sections
}

func (p *parser) serviceRelations(m *mapping, names Names, environments []string) {
	eachScalar(m.at("peers_from"), func(n *yaml.Node) { p.misspelled(n, "environment", n.Value, environments) })
	eachScalar(m.at("allow"), func(n *yaml.Node) {
		name, environment, _ := strings.Cut(n.Value, "@")
		p.misspelled(n, "service of this tenant called", name, names.Services)
		p.misspelled(n, "environment", environment, environments)
	})
	eachScalar(m.at("allow_tenants"), func(n *yaml.Node) {
		if !nameSelector.MatchString(n.Value) {
			p.warnf(n, codeSelector, "list names; there are no wildcards", "allow_tenants: %s is not a valid name", short(n.Value))
		}
	})
}

// misspelled warns of a name that is not known, but is close to or an abbreviation of one that is.
func (p *parser) misspelled(n *yaml.Node, kind, name string, known []string) {
	if name == "" || slices.Contains(known, name) || p.budget < len(known) {
		return
	}
	p.budget -= len(known)
	near := suggest.Nearest(name, known)
	for _, other := range known {
		abbreviates := strings.HasPrefix(other, name) || strings.HasPrefix(name, other)
		if near == "" && abbreviates && !strings.Contains(name+other, "-") {
			near = other
		}
	}
	if near != "" {
		p.warnf(n, codeSelector, "did you mean "+near+"?", "there is no %s %s", kind, short(name))
	}
}
