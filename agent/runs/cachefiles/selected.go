package cachefiles

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/fileset"
)

// CopySelected copies the files that patterns select in one directory to another, which it creates. It leaves out those that
// were last modified before oldest. The upload of the copies reports unused patterns.
func CopySelected(ctx context.Context, fromDir, toDir string, patterns []string, oldest time.Time) error {
	err := os.MkdirAll(toDir, 0o755)
	if err != nil {
		return err
	}
	return Mount{Workspace: toDir, Source: fromDir}.open(func(to, from *os.Root) error {
		set, err := fileset.Find(ctx, from, patterns, func(string) {})
		if err != nil {
			return err
		}
		for _, f := range set.Files {
			info, err := from.Stat(f.Source)
			if err == nil && !info.ModTime().Before(oldest) {
				err = entry{to, f.Path}.copyFrom(ctx, entry{from, f.Source})
			}
			if err != nil {
				return err
			}
		}
		for _, l := range set.Links {
			target, _ := filepath.Rel(path.Dir(l.Path), l.Target) // both are below the directory
			err = entry{to, l.Path}.link(target)
			if err != nil {
				return err
			}
		}
		return nil
	})
}
