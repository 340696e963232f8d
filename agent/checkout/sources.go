package checkout

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/internal/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// keepSources deletes every .git from a checkout, and the files that sources does not select. No
// step has run there yet. A directory stays if it has a selected file, or is empty and selected.
func keepSources(target string, sources ci.Filter, tell func(string)) error {
	p := pruner{root: target, filter: glob.NewFilter(glob.Trees, sources)}
	_, err := p.prune("")
	if err != nil {
		return fmt.Errorf("cannot limit the workspace to the step's sources: %w", err)
	}
	if len(sources) == 0 {
		tell("the workspace has no .git, because the step has skip_if_passed")
		return nil
	}
	listed := strings.Join(sources, ", ")
	if len(p.kept) == 0 {
		return ci.Errorf(ci.Invalid, "sources selects no file: %s; paths start at the repository's root", listed)
	}
	tell(fmt.Sprintf("the workspace has no .git, and only the files of sources: %s (%d in total)", listed, len(p.kept)))
	for _, pattern := range sources {
		if !strings.HasPrefix(pattern, "!") && !slices.ContainsFunc(p.kept, glob.Compile(pattern).MatchTree) {
			tell("warning: sources: " + pattern + " selects no file")
		}
	}
	return nil
}

type pruner struct {
	root   string
	filter glob.Filter
	kept   []string
}

// prune deletes what does not stay below dir, and reports whether dir stays.
func (p *pruner) prune(dir string) (stays bool, _ error) {
	entries, err := os.ReadDir(filepath.Join(p.root, dir))
	if err != nil {
		return false, err
	}
	if len(entries) == 0 {
		return p.filter.Match(dir), nil
	}
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		keep := false
		switch {
		case entry.Name() == ".git":
		case entry.IsDir():
			keep, err = p.prune(name)
		case p.filter.Match(name):
			keep = true
			p.kept = append(p.kept, name)
		}
		if err == nil && !keep {
			err = os.RemoveAll(filepath.Join(p.root, name))
		}
		if err != nil {
			return false, err
		}
		stays = stays || keep
	}
	return stays, nil
}
