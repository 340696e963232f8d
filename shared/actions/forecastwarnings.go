package actions

import (
	"path"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/spec"
)

// BuildRunner is the command that replaces the default image by one that is set up like GitHub's.
const BuildRunner = "slipway actions runner build"

// differenceCodes are those of the warnings about a difference from GitHub, as opposed to a mistake in the file.
var differenceCodes = []string{CodeUnsupported, CodeRunner, CodeImage, CodeUnread}

// jobLines is where a job is written.
type jobLines struct {
	file        string // without its directory
	first, last int
}

// Covers reports whether a problem is a warning about a way in which the job differs from GitHub.
func (j JobForecast) Covers(p spec.Problem) bool {
	inJob := path.Base(filepath.ToSlash(p.File)) == j.lines.file && j.lines.first <= p.Line && p.Line <= j.lines.last
	return inJob && p.Severity == spec.Warning && slices.Contains(differenceCodes, p.Code)
}

// lastNode returns the node at which the text of n ends.
func lastNode(n *yaml.Node) *yaml.Node {
	for len(n.Content) > 0 {
		n = n.Content[len(n.Content)-1]
	}
	return n
}
