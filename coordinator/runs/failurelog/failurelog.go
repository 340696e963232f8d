// Package failurelog reads a bounded part of a failed attempt's log, and returns its excerpt.
package failurelog

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/excerpt"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// The search covers the end of a log, up to the first of these limits.
const (
	maxRecords = 50_000
	maxBytes   = 8 << 20
	maxReads   = 64
)

const (
	firstPage = 256 // records
	maxPage   = 8192
	timeout   = 5 * time.Second
)

// Source returns at most limit records of a log after the first from, and the number of the last one.
// A negative from counts back from the end. The agent has masked the secrets in the records.
type Source = func(ctx context.Context, r *ci.Run, step string, a *ci.Attempt, from int64, limit int) ([]logpath.Record, int64, error)

// Read returns the excerpt of an attempt's log, and how many records at its start were not searched.
func Read(ctx context.Context, read Source, r *ci.Run, step string, a *ci.Attempt) (excerpt.Excerpt, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	last, total, err := read(ctx, r, step, a, -1, 1)
	if err != nil {
		return excerpt.Excerpt{}, 0, err
	}
	pages := [][]logpath.Record{last}
	start := total - int64(len(last))
	size, spent := int64(firstPage), 0
	for range maxReads {
		size = min(size, maxPage, start, maxRecords-(total-start))
		if size <= 0 || spent >= maxBytes {
			break
		}
		page, _, err := read(ctx, r, step, a, start-size, int(size))
		if err != nil {
			return excerpt.Excerpt{}, 0, err
		}
		bytes := 0
		for _, record := range page {
			bytes += len(record.Data)
		}
		spent += bytes
		if int64(len(page)) < size { // the source limits a page's bytes, so this one does not reach the records after it
			size = min(int64(len(page)), size/2)
			continue
		}
		pages = append(pages, page)
		start -= size
		if bytes < 256<<10 {
			size *= 2
		}
	}
	slices.Reverse(pages)
	return Pick(slices.Concat(pages...), start, a), start, nil
}

// Pick returns the excerpt of the records that follow the first start records of an attempt's log.
// It leaves out the logs of service containers, whose errors are usually not the step's.
func Pick(records []logpath.Record, start int64, a *ci.Attempt) excerpt.Excerpt {
	own := make([]excerpt.Record, 0, len(records))
	for i, r := range records {
		system := r.Stream == logpath.System
		if system && logpath.InServiceGroup(r.Data) {
			continue
		}
		own = append(own, excerpt.Record{Number: start + int64(i) + 1, Stream: int(r.Stream), Data: r.Data, Partial: r.Partial, System: system})
	}
	interrupted := a.Decided() != ci.AttemptFailed || a.Reason == ci.ReasonOOM
	return excerpt.Pick(own, excerpt.Ending{Interrupted: interrupted, Message: a.Message})
}
