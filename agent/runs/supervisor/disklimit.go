package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	// diskPoll is the shortest pause between two measurements of a step's files.
	diskPoll = time.Second
	// diskIdleFactor keeps the measuring of a large workspace to a tenth of the time.
	diskIdleFactor = 9
)

// limitDisk sends a verdict to m.overDisk once the step's files exceed resources.disk. It polls their size,
// because most file systems have no quotas for directories.
func (m *monitor) limitDisk() {
	w := m.w
	limit, handle, dirs := w.entry.Assignment.Step.Resources.Disk, w.entry.Handle, []string{w.entry.Workspace.Dir, w.reportDir()}
	if limit <= 0 {
		return
	}
	skipped := movedDirs(&w.entry)
	assignment := w.entry.Assignment
	temp := w.tempDir(&assignment)
	if temp != "" && w.executor() == ci.ExecutorDocker { // it replaces a part of the container's own file system
		dirs = append(dirs, temp)
	}
	m.tasks.Go("disk", func(ctx context.Context) {
		for wait := diskPoll; retry.Pause(ctx, wait); {
			began := time.Now()
			if used := m.diskUsed(ctx, &assignment, handle, dirs, skipped); used > limit {
				m.overDisk <- diskLimitOutcome(used, limit)
				return
			}
			wait = max(diskPoll, diskIdleFactor*time.Since(began))
		}
	})
}

// diskLimitOutcome returns the outcome of an attempt that exceeds its disk limit.
func diskLimitOutcome(used, limit int64) Outcome {
	return Outcome{State: ci.AttemptFailed, Reason: ci.ReasonQuota, Message: fmt.Sprintf(
		"stopped: the step's files take %s, and its resources.disk is %s; raise the limit or write less", ci.Size(used), ci.Size(limit))}
}

// diskUsed returns the step's disk usage. Parts that cannot be measured are skipped until the next poll.
func (m *monitor) diskUsed(ctx context.Context, a *wire.Assignment, handle runtime.Handle, dirs, skipped []string) (used int64) {
	add := func(n int64, err error) {
		if used += n; err != nil {
			m.w.logger.Debug("cannot measure all files of a step", "error", err)
		}
	}
	for _, dir := range dirs {
		add(sizeWithout(dir, skipped))
	}
	if containers := m.w.containers(a); containers != nil {
		add(containers.Written(ctx, handle))
	}
	if engines := m.w.engines(a); engines != nil {
		add(engines.Written(ctx, a))
	}
	return used
}

// sizeWithout measures a path, except for the skipped directories below it.
func sizeWithout(path string, skipped []string) (total int64, err error) {
	if slices.Contains(skipped, path) {
		return 0, nil
	}
	if !slices.ContainsFunc(skipped, func(dir string) bool { return strings.HasPrefix(dir, path+"/") }) {
		return dirsize.Of(path)
	}
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		size, failure := sizeWithout(filepath.Join(path, e.Name()), skipped)
		total += size
		err = errors.Join(err, failure)
	}
	return total, err
}
