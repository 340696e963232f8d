package ci

import "strings"

// Input names a step whose artifacts are restored into the workspace of another step.
type Input struct {
	Step string
	// LogPath and Digest locate and verify the artifacts. They are set in assignments only,
	// and are empty if the step kept nothing.
	LogPath string `json:",omitempty"`
	Digest  string `json:",omitempty"`
}

// IsLocated reports whether the input names its artifacts. In a workflow, only those of a release do, which come from another run.
func (in Input) IsLocated() bool { return in.LogPath != "" }

// HomePath returns the part of a cache path that follows ~/, $HOME/ or ${HOME}/.
func HomePath(path string) (rest string, ok bool) {
	for _, prefix := range []string{"~/", "$HOME/", "${HOME}/"} {
		if rest, ok := strings.CutPrefix(path, prefix); ok && strings.Trim(rest, "./") != "" {
			return rest, true
		}
	}
	return "", false
}

// SubmoduleRecord is the PAX record that marks the directory of a submodule in a source archive.
const SubmoduleRecord = "SLIPWAY.submodule"

// The values of SubmoduleRecord: whether the uploaded work tree had the submodule checked out.
const (
	SubmodulePresent = "present"
	SubmoduleMissing = "missing"
)
