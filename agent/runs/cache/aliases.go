package cache

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Aliases returns the other workspaces whose paths occur in the files of an attempt's snapshots. The caller makes
// those paths lead to the attempt's own workspace. Call it after Acquire, so that Commit can find the paths in new files.
func (m *Manager) Aliases(attempt ci.AttemptID, workspace string) ([]string, error) {
	uses := slices.DeleteFunc(m.usesOf(attempt), func(u *use) bool { return !u.spec.OwnCopy() })
	paths := []string{workspace}
	for _, u := range uses {
		rec, err := u.read()
		if err != nil {
			return nil, fmt.Errorf("cannot read the record of the cache %q: %w", u.spec.Key, err)
		}
		for _, path := range rec.Versions[u.Base].Workspaces {
			if len(paths) <= versionstore.MaxWorkspaces && !slices.Contains(paths, path) {
				paths = append(paths, path)
			}
		}
	}
	for _, u := range uses {
		u.Workspaces = paths
		err := u.update(func(r *record) {
			r.dropUse(attempt)
			r.Uses = append(r.Uses, u.started)
		})
		if err != nil {
			return nil, fmt.Errorf("cannot record the workspace of the cache %q: %w", u.spec.Key, err)
		}
	}
	return paths[1:], nil
}
