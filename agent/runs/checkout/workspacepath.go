package checkout

import (
	"path/filepath"
	"strconv"
	"strings"
)

// workspacePath returns work/TENANT/WORKFLOW/STEP for slot 1, and work/TENANT/WORKFLOW-SLOT/STEP for the others.
//
// The slot must not change a result, so all slots have the same depth and base name, and none adds a character that
// a URL or a shell would escape. Sweeps and the coordinator's reader of reports also rely on that depth.
// A slot can have the path of another workflow of its tenant, which is safe because Lease reserves whole paths.
func (m *Manager) workspacePath(req Request, slot int) string {
	workflow := ordinaryName(req.Workflow)
	if slot > 1 {
		workflow += "-" + strconv.Itoa(slot)
	}
	return filepath.Join(m.cfg.Dir, "work", string(req.Tenant), workflow, ordinaryName(req.Step))
}

// specialParts replaces the parts of a name that have a meaning in a path.
var specialParts = strings.NewReplacer(
	"node_modules", "node-modules", // test runners and bundlers ignore every path that contains it
	"..", "--", // file servers refuse it, and "..." is a wildcard for Go
	evicted, "-evicted",
)

// ordinaryName is like safeName, but the result also has no meaning to tools or to this package's sweeps.
// It begins with a letter or a digit, so it is neither hidden nor taken for an option.
func ordinaryName(name string) string {
	element := safeName(name)
	ordinary := specialParts.Replace(element)
	if strings.TrimLeft(ordinary, "._-") == element {
		return element
	}
	return strings.TrimLeft(withHash(ordinary, name), "._-")
}
