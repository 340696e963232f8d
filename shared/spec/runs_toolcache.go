package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// readToolCache returns the tool_cache of a workflow or a step, which replaces the inherited one.
func readToolCache(p *parser, m *mapping, inherited []string) []string {
	n := m.at("tool_cache")
	if n == nil {
		return inherited
	}
	var tools []string
	p.texts(n, "tool_cache", func(item *yaml.Node, what string) (string, bool) {
		tool, ok := p.oneOf(item, what, ci.CacheTools()...)
		switch {
		case !ok:
		case slices.Contains(tools, tool):
			p.errorf(item, codeDuplicate, "", "tool_cache names %s twice", tool)
		default:
			tools = append(tools, tool)
		}
		return tool, ok
	})
	return tools
}

// checkToolCache warns if the workflow's tool_cache applies to no step.
func checkToolCache(p *parser, workflow *mapping) {
	used := slices.ContainsFunc(p.w.Steps, func(s ci.Step) bool { return len(s.ToolCache) > 0 })
	if len(p.toolCache) == 0 || p.errors > 0 || used {
		return
	}
	p.warnf(workflow.keys["tool_cache"], codeUnusedToolCache, "in a Dockerfile, use RUN --mount=type=cache",
		"tool_cache applies to no step of this workflow")
}

const codeUnusedToolCache = "unused_tool_cache"
