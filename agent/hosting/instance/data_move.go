package instance

import (
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/data/volumesync"
	"github.com/slipway-ci/slipway/shared/service"
)

// move runs one side of a move. The volumes are the directories of one tree, and each pass is a stream in the bucket.
func (t *transfer) move(ctx context.Context) error {
	a := &t.job.Assignment
	sends := t.job.Recipient != ""
	var err error
	if sends {
		err = t.m.volumes.ensure(ctx, a, true)
	} else {
		err = t.m.volumes.createCopies(ctx, a)
	}
	if err != nil {
		return err
	}
	var mounts []mount.Mount
	for _, v := range a.Volumes {
		mounts = append(mounts, mountAt(v.ID, path.Join(toolRoot, v.Name), sends))
	}
	return t.withTool(ctx, mounts, nil, func(tool *volumesync.Client) error {
		for number := 1; ; number++ {
			order, err := t.awaitPass(ctx, number)
			if err != nil {
				return err
			}
			if sends {
				err = t.sendPass(ctx, tool, order.Pass.Final)
			} else {
				received, _ := t.stream.Progress()
				err = t.download(ctx, tool, order.Sent-received.Stored)
			}
			if err != nil {
				return err
			}
			t.completePass()
			if order.Pass.Final {
				return nil
			}
		}
	})
}

func (t *transfer) sendPass(ctx context.Context, tool *volumesync.Client, final bool) error {
	a := &t.job.Assignment
	if final {
		if err := t.m.volumes.whenUnused(ctx, a, func() error { return nil }); err != nil {
			return err
		}
	} else if a.Config.Runs == service.Postgres {
		// Otherwise, the server writes all changed pages when it stops. A failure only makes the final pass longer.
		if w := t.m.serving(a.Key); w != nil {
			_, _ = t.m.engine.output(ctx, w.id, []string{"psql", "--no-psqlrc", "--no-password", "--command", "CHECKPOINT"})
		}
	}
	return t.stream.Upload(ctx, t.job.Recipient, func(w io.Writer) error {
		if _, err := tool.Call(volumesync.Request{Op: volumesync.Send, Patches: true}, nil, w); err != nil {
			return fmt.Errorf("cannot read the volume's files: %w", err)
		}
		return volumesync.End(w)
	})
}

// whenUnused waits until exclusively can call start.
func (v *volumes) whenUnused(ctx context.Context, a *service.Assignment, start func() error) error {
	delays := retry.Backoff{Initial: 10 * time.Millisecond, Max: 50 * time.Millisecond}
	for {
		err := v.exclusively(ctx, a, start)
		if !isTemporary(err) || !retry.Pause(ctx, delays.Next()) {
			return err
		}
	}
}
