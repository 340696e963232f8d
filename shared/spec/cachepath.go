package spec

import (
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

const codeLiteralPath = "literal_path"

// literalCachePaths warns of variables and wildcards in cache paths, which stay as written.
func (p *parser) literalCachePaths() {
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for _, c := range s.Caches {
			name := c.Path
			if rest, ok := ci.HomePath(name); ok && s.Executor != ci.ExecutorProcess {
				name = rest
			}
			if strings.ContainsAny(name, "$*?") || strings.HasPrefix(name, "!") {
				p.warnf(p.steps[i].m.keys["cache"], codeLiteralPath, "name one directory; only a container step expands a leading ~/ or $HOME/",
					"the cache path %s of step %s is used literally, without variables or wildcards", short(c.Path), s.ID)
			}
		}
	}
}
