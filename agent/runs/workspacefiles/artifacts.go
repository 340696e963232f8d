package workspacefiles

import (
	"context"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/fileset"
	"github.com/slipway-ci/slipway/shared/base/glob"
)

// An artifact never returns from an earlier run, so the step must write it again. A tool that trusts its own record
// of what it has built may not do that. This file withholds the artifacts, and notices such a tool.

// withheld selects the files of an earlier run that a step must write again.
type withheld struct {
	filters []glob.Filter
	written map[string]bool // the earlier run's artifacts, including the targets of links
}

// newWithheld takes the patterns of each artifact and report, and the artifacts of the earlier run.
func newWithheld(patterns [][]string, written []string) withheld {
	w := withheld{written: setOf(written)}
	for _, list := range patterns {
		var includes, excludes []string
		for _, pattern := range list {
			text, excluding := strings.CutPrefix(pattern, "!")
			switch {
			case !excluding:
				includes = append(includes, path.Clean(text))
			case len(includes) == 0: // as in fileset.Find, a leading exclusion applies to all patterns
				excludes = append(excludes, "!"+path.Clean(text))
			default:
				includes = append(includes, "!"+path.Clean(text))
			}
		}
		if len(includes) > 0 {
			w.filters = append(w.filters, glob.NewFilter(glob.Trees, append(includes, excludes...)))
		}
	}
	return w
}

func (w withheld) has(name string) bool {
	// The TypeScript compiler emits only what this file calls outdated, and never looks at its outputs.
	recordsArtifacts := len(w.written) > 0 && path.Ext(name) == ".tsbuildinfo"
	return recordsArtifacts || w.written[name] || slices.ContainsFunc(w.filters, func(f glob.Filter) bool { return f.Match(name) })
}

// findArtifacts returns the files that match the patterns of any artifact, and those among them that the step has written.
func (w Workspace) findArtifacts(ctx context.Context, s *state) (present map[string]bool, written []string, _ error) {
	root, err := os.OpenRoot(w.Dir)
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()
	present = map[string]bool{}
	for _, patterns := range s.ArtifactPatterns {
		set, err := fileset.Find(ctx, root, patterns, func(string) {}) // the upload warns
		if err != nil {
			return nil, nil, err
		}
		for _, f := range set.Files {
			info, err := root.Stat(f.Source)
			if err != nil {
				return nil, nil, err
			}
			if !present[f.Source] && info.ModTime().UnixNano() >= s.Since {
				written = append(written, f.Source)
			}
			present[f.Source] = true
		}
	}
	return present, written, nil
}

// skippedArtifact returns an artifact of the earlier run that an incremental build may have skipped, or "". A bundler names
// its files after their contents, so as many new names replace the missing ones, unless a new source can explain them.
func skippedArtifact(expected, written []string, present map[string]bool, addedSource bool) string {
	wasExpected := setOf(expected)
	missing := slices.DeleteFunc(slices.Clone(expected), func(name string) bool { return present[name] })
	added := slices.DeleteFunc(slices.Clone(written), func(name string) bool { return wasExpected[name] })
	renamed := len(added) >= len(missing) && !addedSource
	if len(missing) == 0 || renamed {
		return ""
	}
	return missing[0]
}
