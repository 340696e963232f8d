package spec

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	posixShells = words(`sh bash dash ash ksh zsh`)
	errexitFlag = regexp.MustCompile(`^(-[a-zA-Z]*e[a-zA-Z]*|errexit)$`)
	// A script that switches errexit on or off has made its own choice.
	setsErrexit = regexp.MustCompile(`(?m)(^|[\s;&])set\s[^\n;&|#]*([-+][a-zA-Z]*e|errexit)`)
)

// errexit warns when a step's shell replaces the default and thereby drops its -e. It is
// not an error, because such workflows have always been valid.
func (p *parser) errexit(shell *yaml.Node, s *ci.Step) {
	if shell == nil || slices.ContainsFunc(s.Shell, errexitFlag.MatchString) {
		return
	}
	i := posixShellIndex(s.Shell)
	if i < 0 || !strings.ContainsAny(strings.TrimSpace(s.Run), "\n;") || setsErrexit.MatchString(s.Run) {
		return
	}
	fixed := slices.Insert(slices.Clone(s.Shell), i+1, "-e")
	p.warnf(shell, codeErrexit, "write shell: "+strings.Join(fixed, " ")+", or start the script with set +e",
		"shell %s has no -e, so the script continues after a failed command", strings.Join(s.Shell, " "))
}

// posixShellIndex returns the index of the word of a command line that names a POSIX shell, or -1.
func posixShellIndex(shell []string) int {
	return slices.IndexFunc(shell, func(word string) bool { return slices.Contains(posixShells, path.Base(word)) })
}
