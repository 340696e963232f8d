package builder

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
)

// visibleFiles returns the paths of a context that match a service's sources or are restored inputs, and the directories above them.
// It returns nil if there are no patterns. workspace and contextDir have no symbolic links.
func visibleFiles(workspace, contextDir, dockerfile string, patterns, inputs []string) (map[string]bool, error) {
	if len(patterns) == 0 {
		return nil, nil
	}
	matches := glob.NewFilter(glob.Trees, patterns).Match
	// A change of a link's target would start no build.
	target, _, err := resolve(workspace, dockerfile)
	target = strings.TrimPrefix(target, workspace+"/")
	if err == nil && target != dockerfile && !matches(target) && !slices.Contains(inputs, target) {
		return nil, fmt.Errorf("%s is a symbolic link to %s; add that to sources in the service file", dockerfile, target)
	}
	visible := map[string]bool{".dockerignore": true}
	show := func(file string) {
		name, inContext := strings.CutPrefix(file, contextDir+"/")
		for ; inContext && name != "." && !visible[name]; name = path.Dir(name) {
			visible[name] = true
		}
	}
	for _, input := range inputs {
		// The checkout may have a symbolic link in place of a directory of the input.
		dir, _, err := resolve(workspace, path.Dir(input))
		if err != nil {
			return nil, fmt.Errorf("cannot find the input %s: %w", input, err)
		}
		show(filepath.Join(workspace, input))
		show(filepath.Join(dir, path.Base(input)))
	}
	add := func(file string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if matches(strings.TrimPrefix(file, workspace+"/")) {
			show(file)
		}
		return err
	}
	for _, pattern := range patterns {
		err := filepath.WalkDir(filepath.Join(workspace, sources.Root(pattern)), add)
		if err != nil {
			return nil, fmt.Errorf("cannot list the sources %s: %w", pattern, err)
		}
	}
	return visible, nil
}
