package checkout

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
)

// ErrNoSources means that a Limit selects no file.
var ErrNoSources = errors.New("sources selects no file")

// keepSources deletes every .git from a checkout, and the files that sources does not select. No
// step has run there yet. A directory stays if it has a selected file, or is empty and selected.
func keepSources(target string, patterns ci.Filter, logLine func(string)) error {
	p := pruner{root: target, inputs: sources.InputsOf(patterns, ci.Checkout{})}
	_, err := p.prune("")
	if err != nil {
		return fmt.Errorf("cannot limit the workspace to the step's sources: %w", err)
	}
	if len(patterns) == 0 {
		logLine("the workspace has no .git, because the step has skip_if_passed")
		return nil
	}
	listed := strings.Join(patterns, ", ")
	if len(p.kept) == 0 {
		return fmt.Errorf("%w: %s; paths start at the repository's root", ErrNoSources, listed)
	}
	logLine(fmt.Sprintf("the workspace has no .git, and only the files of sources: %s (%d in total)", listed, len(p.kept)))
	for _, pattern := range patterns {
		if !strings.HasPrefix(pattern, "!") && !slices.ContainsFunc(p.kept, glob.Compile(pattern).MatchTree) {
			logLine("warning: sources: " + pattern + " selects no file")
		}
	}
	for _, l := range p.links[:min(len(p.links), maxCheckedLinks)] {
		below := func(name string) bool { return strings.HasPrefix(name+"/", l.target+"/") }
		if l.target != "." && !slices.ContainsFunc(p.kept, below) {
			logLine(fmt.Sprintf("warning: sources does not have %q, the target of the symbolic link %q", l.target, l.name))
		}
	}
	return nil
}

// maxCheckedLinks bounds the warnings about symbolic links.
const maxCheckedLinks = 100

type pruner struct {
	root   string
	inputs sources.Inputs
	kept   []string
	links  []link // the kept ones that point into the repository
}

type link struct{ name, target string }

func (p *pruner) keep(name string, entry fs.DirEntry) {
	p.kept = append(p.kept, name)
	if entry.Type()&fs.ModeSymlink == 0 {
		return
	}
	to, err := os.Readlink(filepath.Join(p.root, name))
	target := path.Join(path.Dir(name), to)
	if err == nil && !path.IsAbs(to) && filepath.IsLocal(target) {
		p.links = append(p.links, link{name, target})
	}
}

// prune deletes what does not stay below dir, and reports whether dir stays.
func (p *pruner) prune(dir string) (stays bool, _ error) {
	entries, err := os.ReadDir(filepath.Join(p.root, dir))
	if err != nil {
		return false, err
	}
	if len(entries) == 0 {
		return p.inputs.Selects(dir), nil
	}
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		keep := false
		switch {
		case entry.Name() == ".git":
		case entry.IsDir():
			keep, err = p.prune(name)
		case p.inputs.Selects(name):
			keep = true
			p.keep(name, entry)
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
