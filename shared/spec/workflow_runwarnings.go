package spec

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The limits of the warnings that a run keeps.
const (
	maxRunWarnings = 10
	maxWarningText = 400 // bytes of a message, and of a file name
)

// RunWarnings returns the problems that a run keeps and reports to its forge. It leaves
// out advice that does not change a result, which would be noise on every push.
func (ps Problems) RunWarnings() (kept []ci.Warning) {
	line := func(text string) string {
		return ci.Cut(strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " "), maxWarningText)
	}
	more := 0
	for _, p := range ps {
		switch {
		case p.Code == codeLatest || p.Code == codeMore:
		case len(kept) == maxRunWarnings:
			more++
		default:
			if p.Hint != "" {
				p.Msg += " (" + p.Hint + ")"
			}
			kept = append(kept, ci.Warning{File: line(p.File), Line: p.Line, Column: p.Col, Code: p.Code, Message: line(p.Msg)})
		}
	}
	if more > 0 {
		kept = append(kept, ci.Warning{File: kept[0].File, Code: codeMore, Message: fmt.Sprintf("%d more warnings; `slipway lint` lists all", more)})
	}
	return kept
}

// UnreadService warns of a service file in .slipway that is not ServicePath, unless a
// deploy step of the workflows beside it names it.
func UnreadService(file string, workflows map[string]*ci.Workflow) Problems {
	name := path.Join(path.Dir(ServicePath), path.Base(strings.ReplaceAll(file, `\`, "/")))
	named := name == ServicePath
	for _, w := range workflows {
		named = named || w != nil && slices.ContainsFunc(w.Steps, func(s ci.Step) bool { return s.Deploy != nil && s.Deploy.File == name })
	}
	if named {
		return nil
	}
	return Problems{{
		File: file, Line: 1, Col: 1, Severity: Warning, Code: "unread_service",
		Msg:  "a push creates no release from this service file, because it reads only " + ServicePath,
		Hint: "give the service a directory of its own and link it with --path, or name the file in a deploy step",
	}}
}
