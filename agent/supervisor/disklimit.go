package supervisor

import (
	"context"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/dirsize"
)

const (
	// diskPoll is the shortest pause between two measurements of a step's files.
	diskPoll = time.Second
	// diskIdleFactor keeps the measuring of a large workspace to a tenth of the time.
	diskIdleFactor = 9
)

// limitDisk sends a verdict to s.overDisk once the step holds more than its resources.disk.
// It measures, because most file systems have no quotas for directories.
func (s *stretch) limitDisk() {
	w := s.w
	limit, handle, dirs := w.entry.Assignment.Step.Resources.Disk, w.entry.Handle, []string{w.entry.Workspace.Dir, w.reportDir()}
	if limit <= 0 {
		return
	}
	assignment := w.entry.Assignment
	s.tasks.Go("disk", func(ctx context.Context) {
		for wait := diskPoll; retry.Pause(ctx, wait); {
			began := time.Now()
			if used := s.diskUsed(ctx, &assignment, handle, dirs); used > limit {
				s.overDisk <- ofDisk(used, limit, w.enginePressure(ctx, &assignment).Shared)
				return
			}
			wait = max(diskPoll, diskIdleFactor*time.Since(began))
		}
	})
}

// ofDisk is how an attempt ends that exceeds its disk limit. The data of a shared engine has no single owner.
func ofDisk(used, limit int64, shared bool) Outcome {
	subject, caveat := "the step's files", ""
	if shared {
		subject, caveat = "the step's files and new Docker data", sharedEngine
	}
	return Outcome{State: ci.AttemptFailed, Reason: ci.ReasonQuota, Message: fmt.Sprintf(
		"stopped: %s take %s, and its resources.disk is %s%s; raise the limit or write less", subject, ci.Size(used), ci.Size(limit), caveat)}
}

// diskUsed sums up what can be measured. The rest is tried again at the next poll.
func (s *stretch) diskUsed(ctx context.Context, a *Assignment, handle runtime.Handle, dirs []string) (used int64) {
	add := func(n int64, err error) {
		if used += n; err != nil {
			s.w.rlog.Debug("cannot measure all files of a step", "error", err)
		}
	}
	for _, dir := range dirs {
		add(dirsize.Of(dir))
	}
	if meter, ok := s.rt.(runtime.DiskMeter); ok {
		add(meter.Written(ctx, handle))
	}
	if engines := s.w.engines(a); engines != nil {
		add(engines.Written(ctx, a))
	}
	return used
}
