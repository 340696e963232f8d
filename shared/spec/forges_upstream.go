package spec

import (
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

const maxRepoName = 1024 // bytes

var upstreamKeys = keySet{what: "an upstream workflow", known: words(`tenant repo path workflow states`)}

// upstreams reads on.workflow.
func (p *parser) upstreams(n *yaml.Node) (all []ci.WorkflowTrigger) {
	for _, item := range p.entries(n, "workflow") {
		m := p.entry(item, upstreamKeys, "workflow")
		if m == nil {
			continue
		}
		t := ci.WorkflowTrigger{States: []ci.RunState{ci.RunPassed}}
		t.Workflow, _ = p.brief(m.at("workflow"), "workflow", MaxName)
		if v := m.at("tenant"); v != nil {
			tenant, _ := p.brief(v, "tenant", MaxName)
			t.Tenant = ci.TenantID(tenant)
		}
		if v := m.at("repo"); v != nil {
			t.Repo = p.upstreamRepo(v)
		}
		if v := m.at("path"); v != nil {
			t.Path = p.upstreamPath(v)
		}
		if v := m.at("states"); v != nil {
			t.States = nil
			for _, s := range p.nonEmpty(v, "states", func(n *yaml.Node, what string) (string, bool) {
				return p.oneOf(n, what, "passed", "failed", "canceled", "timed_out", "expired")
			}) {
				if !slices.Contains(t.States, ci.RunState(s)) {
					t.States = append(t.States, ci.RunState(s))
				}
			}
		}
		all = append(all, t)
	}
	return all
}

func (p *parser) upstreamRepo(n *yaml.Node) string {
	repo, ok := p.brief(n, "repo", maxRepoName)
	if _, login := ci.SplitRepoLogin(repo); login != "" {
		p.errorf(n, codeValue, "write OWNER/NAME, or the URL without them", "repo contains credentials")
	} else if ok && repo == "" {
		p.errorf(n, codeValue, "write OWNER/NAME or a URL", "repo is empty")
	}
	return repo
}

// upstreamPath returns a linked directory, and "." for the root.
func (p *parser) upstreamPath(n *yaml.Node) string {
	dir, ok := p.brief(n, "path", maxRepoName)
	if dir = path.Clean("./" + dir); ok && strings.HasPrefix(dir+"/", "../") {
		p.errorf(n, codeValue, "write it as in `slipway repo link --path`", "path must be a directory of the repository")
	}
	return dir
}
