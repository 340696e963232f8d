// Package epochs records in the bucket which epochs a cluster has used.
//
// Agents ignore a state that is older than one they have seen, so an epoch must never repeat. A new cluster
// cannot learn from a snapshot that the lost cluster was restored or recovered later. A timestamp cannot
// serve as the epoch, because the archives search every earlier one.
package epochs

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	requestTimeout = 30 * time.Second
	retryInterval  = 10 * time.Second
	epochBits      = 16 // as in the IDs of notifications
)

// History is a directory with one empty object for each epoch after the first.
type History struct {
	Bucket objectstore.Bucket
	Prefix string // ends with a slash
	Log    *slog.Logger
}

// Record adds an epoch. It retries until it succeeds or ctx ends.
func (h History) Record(ctx context.Context, epoch uint64) {
	if epoch <= 1 {
		return
	}
	key := h.Prefix + strconv.FormatUint(epoch, 10)
	for {
		request, cancel := context.WithTimeout(ctx, requestTimeout)
		_, err := h.Bucket.Put(request, key, strings.NewReader(""), 0, objectstore.PutOptions{})
		cancel()
		if err == nil || ctx.Err() != nil {
			return
		}
		h.Log.WarnContext(ctx, "cannot record the epoch in the bucket; retrying", "epoch", epoch, "error", err)
		if !retry.Pause(ctx, retryInterval) {
			return
		}
	}
}

// Last returns the highest recorded epoch, or 1 if there is none.
func (h History) Last(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	last := uint64(1)
	for after := ""; ; {
		page, err := h.Bucket.List(ctx, h.Prefix, after)
		if err != nil {
			return 0, err
		}
		for _, o := range page {
			epoch, err := strconv.ParseUint(strings.TrimPrefix(o.Key, h.Prefix), 10, epochBits)
			if err == nil {
				last = max(last, epoch)
			}
			after = o.Key
		}
		if len(page) < objectstore.ListPage {
			return last, nil
		}
	}
}
