package forgetest

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// Log implements forge.Forge.
func (m *Memory) Log(ctx context.Context, repo, base, head string) (forge.Log, error) {
	return request(ctx, m, "Log", repo, func(r *memoryRepo) (log forge.Log, _ error) {
		if _, err := r.commit(head); err != nil {
			return log, err
		}
		_, known := r.commits[base]
		shipped := map[string]bool{}
		for sha := base; known && sha != ""; sha = r.commits[sha].parent {
			shipped[sha] = true
		}
		for sha := head; sha != "" && !shipped[sha] && (known || sha == head); sha = r.commits[sha].parent {
			c := forge.LogCommit{Commit: r.commits[sha].Commit}
			if parent := r.commits[sha].parent; parent != "" {
				c.Parents = []string{parent}
			}
			log.Commits = append(log.Commits, c)
		}
		log.Incomplete = base != "" && !known
		return log, nil
	})
}

// AllFiles implements forge.Forge.
func (m *Memory) AllFiles(ctx context.Context, repo, commit string) (forge.Changes, error) {
	return request(ctx, m, "AllFiles", repo, func(r *memoryRepo) (forge.Changes, error) {
		_, err := r.commit(commit)
		return r.diff("", commit), err
	})
}
