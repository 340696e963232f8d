package dockerproxy

import (
	"slices"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// The fields of BuildKit's StatusResponse, Vertex and VertexStatus.
const (
	fieldVertices   = 1
	fieldStatuses   = 2
	fieldVertexName = 3
	fieldStatusID   = 1
)

// The Dockerfile frontend gives each base two vertices with these names. The prefix has the stage or the platform.
// The frontend of Docker 20.10 omits the tag in the second name if the Dockerfile does.
var (
	lookupVertex = lazyregexp.New(`^(?:\[[^]]*\] )?load metadata for (\S+)$`)
	baseVertex   = lazyregexp.New(`^(?:\[[^]]*\] )?FROM (\S+)@(sha256:[0-9a-f]{64})$`)
)

// baseWatch finds the digests of bases in BuildKit's status messages, for builds that get or honor no named contexts.
type baseWatch struct {
	allowed map[string][]string // the digests of each name

	mu sync.Mutex
	// lookedUp has the names that the build has resolved by tag. A base that the Dockerfile names by digest is not among them.
	lookedUp []string
	differs  []string // the names that it has read with another digest
	// unreported has the names that it has resolved without reporting the digest, as Docker 20.10 does for COPY --from.
	unreported []string
}

// read takes one status message.
func (w *baseWatch) read(status []byte) {
	if len(w.allowed) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, task := range fields(status, fieldStatuses) {
		ref, resolves := strings.CutPrefix(textField(task, fieldStatusID), "resolve ")
		if resolves {
			w.unreported = w.with(w.unreported, runimage.Name(ref))
		}
	}
	for _, vertex := range fields(status, fieldVertices) {
		text := textField(vertex, fieldVertexName)
		lookup := lookupVertex.FindStringSubmatch(text)
		if lookup != nil {
			w.lookedUp = w.with(w.lookedUp, runimage.Name(lookup[1]))
		}
		base := baseVertex.FindStringSubmatch(text)
		if base == nil {
			continue
		}
		name := runimage.Name(base[1])
		if !slices.Contains(w.allowed[name], base[2]) {
			w.differs = w.with(w.differs, name)
		}
	}
}

// with adds a name to a set if the name is watched.
func (w *baseWatch) with(names []string, name string) []string {
	if w.allowed[name] == nil || slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}

// wrong returns a name that the build has resolved to another digest, or "".
func (w *baseWatch) wrong() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range w.differs {
		if slices.Contains(w.lookedUp, name) {
			return name
		}
	}
	return ""
}

// unknown returns the names whose digests only their registries can tell.
func (w *baseWatch) unknown() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.unreported)
}
