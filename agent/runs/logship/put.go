package logship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	maxRetryDelay = 15 * time.Second
	// maxStatus bounds how much of a status is read back, in bytes.
	maxStatus = 8 << 20
)

// putWithRetry uploads an object, and retries without limit. It fails only if a conditional put
// conflicts or ctx ends.
func (s *Shipper) putWithRetry(ctx context.Context, key string, data []byte, opt objectstore.PutOptions) error {
	return s.withRetry(ctx, "put "+key, func() error {
		_, err := s.bucket.Put(ctx, key, bytes.NewReader(data), int64(len(data)), opt)
		return err
	})
}

// withRetry calls try until it succeeds, returns a conflict or a finalError, or ctx ends. It
// records the results in s.health.
func (s *Shipper) withRetry(ctx context.Context, what string, try func() error) error {
	pause := retry.Spread(200*time.Millisecond, maxRetryDelay)
	w := s.health.begin(what)
	defer w.done()
	for n := 1; ; n++ {
		err := try()
		final, isFinal := errors.AsType[*finalError](err)
		switch {
		case err == nil:
			w.noteSuccess()
			if n > 1 {
				s.log.Info("the store answers again", "what", what, "tries", n)
			}
			return nil
		case isFinal:
			return final.err
		case ci.KindOf(err) == ci.Conflict:
			w.noteSuccess()
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("cannot %s: %w", what, errors.Join(context.Cause(ctx), err))
		case n == 1:
			s.log.Warn("cannot upload an object to the store; retrying", "what", what, "error", err)
		}
		w.noteFailure(err)
		if !retry.Pause(ctx, pause.Next()) {
			return fmt.Errorf("cannot %s: %w", what, errors.Join(context.Cause(ctx), err))
		}
	}
}

// finalError wraps an error that must not be retried.
type finalError struct{ err error }

func (e *finalError) Error() string { return e.err.Error() }

// PutStatus uploads an attempt's final status, and waits through store outages. An existing status,
// from before a restart or from the leader, is not overwritten.
func (s *Shipper) PutStatus(ctx context.Context, path logpath.Path, status logpath.Status) error {
	data, err := json.Marshal(status)
	if err != nil {
		return fmt.Errorf("cannot write the status of attempt %s: %w", status.Attempt, err)
	}
	err = s.putWithRetry(ctx, path.Status(), data, objectstore.PutOptions{IfNoneMatch: true, ContentType: "application/json"})
	if ci.KindOf(err) != ci.Conflict {
		return err
	}
	var existing logpath.Status
	old, err := s.get(ctx, path.Status(), maxStatus)
	if err != nil || json.Unmarshal(old, &existing) != nil || existing.Attempt != status.Attempt || existing.Fence != status.Fence {
		s.log.Error("the bucket already has a status for this attempt that this agent did not write", "path", path.String(), "error", err)
	}
	return nil
}

// PutState uploads an attempt's live state. It does not retry, because the next update replaces it.
func (s *Shipper) PutState(ctx context.Context, path logpath.Path, state logpath.State) error {
	data, err := json.Marshal(state)
	if err != nil {
		return fmt.Errorf("cannot write the state of attempt %s: %w", state.Attempt, err)
	}
	_, err = s.bucket.Put(ctx, path.State(), bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{ContentType: "application/json"})
	return err
}

// PutReport uploads a report that the step wrote as a file, to the key that it would have used
// through S3. It waits through store outages.
func (s *Shipper) PutReport(ctx context.Context, key string, data []byte) error {
	return s.putWithRetry(ctx, key, data, objectstore.PutOptions{})
}

// GetReport reads a report that the step put through S3 itself.
func (s *Shipper) GetReport(ctx context.Context, key string) ([]byte, error) {
	return s.get(ctx, key, logpath.MaxReport+1)
}

// get reads a small object.
func (s *Shipper) get(ctx context.Context, key string, limit int64) ([]byte, error) {
	r, err := s.bucket.Get(ctx, key, 0, limit)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(r)
	return data, errors.Join(err, r.Close())
}
