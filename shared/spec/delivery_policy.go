package spec

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	maxPolicyItems     = 50 // of any list in a policy
	maxPolicyApprovals = 20
	maxParallelTests   = 50
)

var (
	policyKeys           = keySet{what: "a policy", extensions: true, known: words(`policy description applies review promote break_glass egress`)}
	policyScopeKeys      = keySet{what: "applies", known: words(`tenant tier environment service repo branch`)}
	policyReviewKeys     = keySet{what: "review", known: words(`approvals code_owners latest_commit not_author no_change_requests checks auto_merge method parallel notify`)}
	policyPromoteKeys    = keySet{what: "promote", known: words(`auto from soak approvals windows provenance rollback deny covers`)}
	policyApprovalKeys   = keySet{what: "approvals", known: words(`count users groups require not expires`)}
	policyProvenanceKeys = keySet{what: "provenance", known: words(`builder ref`)}
	policyRollbackKeys   = keySet{what: "rollback", known: words(`auto skip`)}
	policyDenyKeys       = keySet{what: "a deny rule", known: words(`when reason tz`)}
	policyBreakGlassKeys = keySet{what: "break_glass", known: words(`users groups second_person reason review_within`)}

	policyName = lazyregexp.New(`^[a-z0-9][a-z0-9._-]{0,62}$`)
)

// IsPolicy reports whether a file is a policy rather than a workflow.
func IsPolicy(src []byte) bool { return topLevelValue(src, "policy") != "" }

// ParsePolicy reads a policy file. The policy is nil exactly when a problem is an error. It never panics.
// It warns of selectors that match none of names, unless that is nil.
func ParsePolicy(src []byte, file string, names *Names) (*policy.Policy, Problems) {
	if len(src) > policy.MaxBytes {
		p := newParser(nil, Options{File: file})
		p.errorAt(0, 0, codeLimit, "split it into several policies", "the file has %d KiB; the limit is %d KiB", len(src)>>10, policy.MaxBytes>>10)
		return nil, p.finish()
	}
	out := &policy.Policy{}
	_, problems := parseWith(src, Options{File: file}, func(p *parser, root *yaml.Node) {
		policyParser{parser: p, names: names}.file(root, out)
	})
	for i := range problems { // the loader's hints speak of workflows
		switch hint := &problems[i].Hint; {
		case strings.Contains(*hint, "list of steps"):
			*hint = "a policy starts with policy: NAME"
		case problems[i].Code == codeSyntax || problems[i].Code == codeLimit:
			*hint = strings.ReplaceAll(*hint, "workflow", "policy")
		}
	}
	if problems.failed() {
		return nil, problems
	}
	return out, problems
}

type policyParser struct {
	*parser
	names               *Names
	mergesAutomatically bool
}

// section returns the mapping under a key, or nil if it is absent or invalid.
func (p policyParser) section(m *mapping, key string, keys keySet) *mapping {
	if !m.has(key) {
		return nil
	}
	return p.mapping(m.at(key), keys)
}

func (p policyParser) flag(m *mapping, key string, otherwise bool) bool {
	if m.has(key) {
		otherwise, _ = p.boolean(m.at(key), key)
	}
	return otherwise
}

func (p policyParser) period(m *mapping, key string) time.Duration {
	if !m.has(key) {
		return 0
	}
	d, ok := p.duration(m.at(key), key)
	if ok && d == 0 {
		p.errorf(m.at(key), codeValue, "remove the key for the default", "%s must be longer than 0", key)
	}
	return d
}

func (p policyParser) line(n *yaml.Node, what string) (string, bool) {
	s, ok := p.brief(n, what, MaxName)
	return strings.Join(strings.Fields(s), " "), ok
}

// list reads a list, or a single item, without duplicates.
func (p policyParser) list(m *mapping, key string, read func(*yaml.Node, string) (string, bool)) (out []string) {
	for _, item := range p.entries(m, key) {
		if s, ok := read(item, key); ok && !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	return out
}

func (p policyParser) entries(m *mapping, key string) []*yaml.Node {
	if !m.has(key) {
		return nil
	}
	items := oneOrMore(m.at(key))
	if len(items) > maxPolicyItems {
		p.errorf(items[maxPolicyItems], codeLimit, "", "%s has more than %d entries", key, maxPolicyItems)
		return nil
	}
	return items
}

// selection is list for a key whose absence means "all". An empty list would mean the same, by accident.
func (p policyParser) selection(m *mapping, key string, read func(*yaml.Node, string) (string, bool)) []string {
	if n := m.at(key); n != nil && n.Kind == yaml.SequenceNode && len(n.Content) == 0 {
		p.errorf(n, codeValue, "add an entry or remove the key", "%s is empty", key)
	}
	return p.list(m, key, read)
}

func (p policyParser) choice(options ...string) func(*yaml.Node, string) (string, bool) {
	return func(n *yaml.Node, what string) (string, bool) { return p.oneOf(n, what, options...) }
}

func (p policyParser) pattern(n *yaml.Node, what string) (string, bool) {
	s, ok := p.line(n, what)
	if _, err := path.Match(s, ""); ok && (err != nil || strings.ContainsAny(s, ", ") || strings.HasPrefix(s, "!")) {
		p.errorf(n, codeValue, "write names or patterns with * as a list, as in [api, web-*]", "%s: %s is not a valid pattern", what, short(s))
		return "", false
	}
	if ok {
		p.selector(n, what, s)
	}
	return s, ok
}

func (p policyParser) group(n *yaml.Node, what string) (string, bool) {
	s, ok := p.line(n, what)
	if ok && !strings.Contains(s, ":") {
		p.warnf(n, codeValue, "write PROVIDER:"+short(s), "the group %s matches that name at every sign-in provider", short(s))
	}
	return s, ok
}

func (p policyParser) file(root *yaml.Node, out *policy.Policy) {
	m := p.mapping(root, policyKeys)
	if m == nil {
		return
	}
	if n := m.at("policy"); n != nil {
		var ok bool
		if out.Name, ok = p.text(n, "policy"); ok && !policyName.MatchString(out.Name) {
			p.errorf(n, codeValue, "use up to 63 lower-case letters, digits and . _ -", "%s is not a valid policy name", short(out.Name))
		}
	} else if m.keys["policy"] == nil {
		p.errorf(root, codeMissing, "add policy: NAME", "the policy has no name")
	}
	if n := m.at("description"); n != nil {
		out.Description, _ = p.brief(n, "description", MaxDescription)
	}
	if s := p.section(m, "review", policyReviewKeys); s != nil {
		out.Review = p.review(s)
	}
	if s := p.section(m, "promote", policyPromoteKeys); s != nil {
		out.Promote = p.promote(s)
	}
	if s := p.section(m, "break_glass", policyBreakGlassKeys); s != nil {
		out.BreakGlass = p.breakGlass(s)
	}
	if n := m.at("egress"); n != nil {
		out.Egress = p.egress(n)
		if out.Egress == nil {
			p.errorf(n, codeValue, "remove the key; a policy cannot lift the bound of another", "egress: any bounds nothing")
		}
	}
	if p.errors == 0 && out.Review == nil && out.Promote == nil && out.BreakGlass == nil && out.Egress == nil {
		p.errorf(root, codeMissing, "add review, promote, break_glass or egress", "the policy has no rules")
	}
	if s := p.section(m, "applies", policyScopeKeys); s != nil {
		p.mergesAutomatically = out.Review.MergesAutomatically()
		out.Applies = p.scope(s, m.keys["review"] != nil, m.keys["promote"] != nil || m.keys["break_glass"] != nil || m.keys["egress"] != nil)
	}
}

func (p policyParser) scope(m *mapping, review, promote bool) policy.Scope {
	for _, key := range m.list {
		switch {
		case !review && (key == "repo" || key == "branch"):
			p.errorf(m.keys[key], codeValue, "select promotions by tier, environment or service", "%s selects pull requests, and the policy has no review section", key)
		case !promote && (key == "tier" || key == "environment" || key == "service"):
			p.warnf(m.keys[key], codeValue, "select pull requests by repo or branch", "%s selects promotions, so it does not limit the review rules", key)
		case review && key == "service" && !m.has("repo"):
			p.warnf(m.keys[key], codeValue, "add repo", "service selects promotions; the review rules apply to every repository")
		}
	}
	read := func(key string) []string { return p.selection(m, key, p.pattern) }
	s := policy.Scope{
		Tenants: read("tenant"), Environments: read("environment"), Services: read("service"), Repos: read("repo"), Branches: read("branch"),
		Tiers: p.selection(m, "tier", p.choice(string(service.TierDevelopment), string(service.TierStaging), string(service.TierProduction))),
	}
	for i, repo := range s.Repos {
		if s.Repos[i] = strings.ToLower(repo); !validRepoPattern(repo) {
			p.errorf(m.at("repo"), codeValue, "as in acme/api or acme/*", "repo must be OWNER/NAME, not %s", short(repo))
		}
	}
	for i, branch := range s.Branches {
		s.Branches[i] = strings.TrimPrefix(branch, "refs/heads/")
	}
	p.tiers(m, s)
	return s
}

func (p policyParser) review(m *mapping) *policy.Review {
	r := &policy.Review{
		CodeOwners: p.flag(m, "code_owners", false), LatestCommit: p.flag(m, "latest_commit", true),
		NotAuthor: p.flag(m, "not_author", true), NoChangeRequests: p.flag(m, "no_change_requests", true),
		Checks: p.list(m, "checks", p.line),
	}
	if n := m.at("approvals"); n != nil {
		r.Approvals, _ = p.integer(n, "approvals", 0, maxPolicyApprovals)
	}
	if m.has("auto_merge") {
		r.AutoMerge = new(p.flag(m, "auto_merge", false))
	}
	if n := m.at("method"); n != nil {
		r.Method, _ = p.oneOf(n, "method", policy.MethodMerge, policy.MethodSquash, policy.MethodRebase)
		r.Rebase = r.Method == policy.MethodRebase
	}
	if n := m.at("parallel"); n != nil {
		r.Parallel, _ = p.integer(n, "parallel", 1, maxParallelTests)
	}
	if n := m.at("notify"); n != nil {
		r.Notify = (&serviceReader{parser: p.parser}).receivers(n, ci.MergeEvents())
	}
	return r
}

func (p policyParser) promote(m *mapping) *policy.Promote {
	out := &policy.Promote{Manual: !p.flag(m, "auto", true), From: p.list(m, "from", p.upstream), Soak: p.period(m, "soak")}
	if n := m.at("approvals"); n != nil && n.Kind == yaml.ScalarNode {
		out.Approvals = &policy.Approvals{}
		out.Approvals.Count, _ = p.integer(n, "approvals", 1, maxPolicyApprovals)
	} else if s := p.section(m, "approvals", policyApprovalKeys); s != nil {
		out.Approvals = p.approvals(s)
	}
	for _, n := range p.entries(m, "windows") {
		p.windows(n, out)
	}
	if s := p.section(m, "provenance", policyProvenanceKeys); s != nil {
		out.BuiltHere = true
		if n := s.at("builder"); n != nil {
			p.oneOf(n, "builder", "this-fleet")
		}
		if n := s.at("ref"); n != nil {
			out.Ref, _ = p.oneOf(n, "ref", policy.RefProtected, policy.RefDefaultBranch)
		}
	}
	if s := p.section(m, "rollback", policyRollbackKeys); s != nil {
		p.rollback(s, out)
	}
	for _, n := range p.entries(m, "deny") {
		if s := p.mapping(n, policyDenyKeys); s != nil {
			out.Deny = append(out.Deny, p.deny(s))
		}
	}
	for _, name := range p.list(m, "covers", p.choice(string(policy.OperationScale), string(policy.OperationRestart), "callers")) {
		if name == "callers" {
			out.Callers = true
			continue
		}
		out.Covers = append(out.Covers, policy.Operation(name))
	}
	return out
}

func (p policyParser) approvals(m *mapping) *policy.Approvals {
	a := &policy.Approvals{
		Count: 1, Users: p.selection(m, "users", p.line), Groups: p.selection(m, "groups", p.group), Require: p.list(m, "require", p.group),
		Expires: p.period(m, "expires"),
	}
	if n := m.at("count"); n != nil {
		a.Count, _ = p.integer(n, "count", 1, maxPolicyApprovals)
		if len(a.Users) > 0 && len(a.Groups)+len(a.Require) == 0 && a.Count > len(a.Users) {
			p.errorf(n, codeValue, "", "count is %d, but users lists only %d", a.Count, len(a.Users))
		}
	}
	if m.has("not") {
		excluded := p.list(m, "not", p.choice("author", "requester"))
		a.AllowAuthor, a.AllowRequester = !slices.Contains(excluded, "author"), !slices.Contains(excluded, "requester")
	}
	return a
}

func (p policyParser) rollback(m *mapping, out *policy.Promote) {
	if n := m.at("auto"); n != nil && n.ShortTag() == "!!bool" {
		out.NoAutoRollback = !p.flag(m, "auto", true)
	} else if n != nil {
		out.NoAutoRollback = len(p.list(m, "auto", p.choice("failed"))) == 0
	}
	gates := map[string][]policy.Gate{
		"approvals": {policy.GateApprovals}, "windows": {policy.GateWindow, policy.GateFreeze}, "provenance": {policy.GateProvenance}, "deny": {policy.GateDeny},
	}
	for _, name := range p.list(m, "skip", p.choice("approvals", "windows", "provenance", "deny")) {
		out.RollbackSkips = append(out.RollbackSkips, gates[name]...)
	}
}

func (p policyParser) deny(m *mapping) (d policy.Deny) {
	d.Zone, _ = p.zone(m)
	if n := m.at("reason"); n != nil {
		d.Reason, _ = p.line(n, "reason")
	}
	n := m.at("when")
	if n == nil {
		if len(m.keys) == len(m.list) { // otherwise a key has an error already
			p.errorf(m.node, codeMissing, "", "a deny rule needs when")
		}
		return d
	}
	text, ok := p.scalar(n, "when")
	if !ok {
		return d
	}
	src, off := expr.Unwrap(text)
	if _, problem := expr.CompileDeny(src); problem != nil {
		line, col := p.source.place(n, off+problem.Off)
		p.errorAt(line, col, codeExpr, problem.Hint, "when: %s", problem.Msg)
	} else {
		p.adviseDeny(use{kind: expr.Condition, src: src, off: off, node: n, what: "when"})
	}
	d.When = strings.TrimSpace(src)
	d.Reason = cmp.Or(d.Reason, short(d.When))
	return d
}

func (p policyParser) breakGlass(m *mapping) *policy.BreakGlass {
	b := &policy.BreakGlass{
		Users: p.list(m, "users", p.line), Groups: p.list(m, "groups", p.group), SecondPerson: p.flag(m, "second_person", false),
		ReviewWithin: cmp.Or(p.period(m, "review_within"), 24*time.Hour),
	}
	if n := m.at("reason"); n != nil && n.Value != "required" && n.Value != "true" {
		p.errorf(n, codeValue, "write required, or remove the key", "break-glass always needs a reason")
	}
	if len(b.Users)+len(b.Groups) == 0 && len(m.keys) == len(m.list) {
		p.errorf(m.node, codeMissing, "", "break_glass needs users or groups")
	}
	return b
}
