// Package events keeps the events that the state has no room for: the leader puts
// each full piece of their log into the bucket, and any member reads it there.
package events

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	suffix   = ".ndjson.zst"
	maxPiece = 64 << 20 // bytes of a piece's text: a hundred times what one has
)

// Archive is where the events of a cluster lie in a bucket:
//
//	<prefix>/<epoch>/<index of its last event>.ndjson.zst
//
// The first line of an object names the event before its first, the others are
// one event each. A restored snapshot begins another epoch, whose members have
// other events under the same indexes: the newest epoch that has a place counts.
type Archive struct {
	bucket objectstore.Bucket
	prefix string
}

// New returns the archive below a prefix, which has no slash at its end.
func New(b objectstore.Bucket, prefix string) *Archive { return &Archive{bucket: b, prefix: prefix} }

// head is the first line of an object.
type head struct {
	After string `json:"after"`
}

// line is an event as the API shows it, but for its time's name.
type line struct {
	Cursor string    `json:"cursor"`
	At     time.Time `json:"at"`
	ci.Event
}

func (a *Archive) folder(epoch uint64) string { return fmt.Sprintf("%s/%010d/", a.prefix, epoch) }

func (a *Archive) key(epoch, index uint64) string {
	return fmt.Sprintf("%s%020d%s", a.folder(epoch), index, suffix)
}

func encode(p state.EventPiece) ([]byte, error) {
	var out bytes.Buffer
	// With the usual window the smallest piece takes 16 MiB.
	z, err := zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(512<<10), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, err
	}
	w := json.NewEncoder(z)
	err = w.Encode(head{After: p.After.String()})
	p.Each(func(c state.EventCursor, at time.Time, e *ci.Event) {
		if err == nil {
			err = w.Encode(line{Cursor: c.String(), At: at, Event: *e})
		}
	})
	if err == nil {
		err = z.Close()
	}
	return out.Bytes(), err
}

// piece is what an object holds.
type piece struct {
	after  state.EventCursor
	events []state.PastEvent
}

func (a *Archive) read(ctx context.Context, key string) (piece, error) {
	body, err := a.bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return piece{}, err
	}
	defer func() { _ = body.Close() }()
	z, err := zstd.NewReader(body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxPiece))
	if err != nil {
		return piece{}, ci.Errorf(ci.Internal, "cannot read %s: %w", key, err)
	}
	defer z.Close()
	p, err := decode(bufio.NewScanner(z))
	if err != nil {
		return piece{}, ci.Errorf(ci.Unavailable, "cannot read the events in %s: %w", key, err)
	}
	return p, nil
}

func decode(in *bufio.Scanner) (p piece, err error) {
	in.Buffer(nil, 1<<20)
	for first := true; in.Scan(); first = false {
		if first {
			var h head
			if err := json.Unmarshal(in.Bytes(), &h); err != nil {
				return p, err
			}
			if p.after, err = state.ParseEventCursor(h.After); err != nil {
				return p, err
			}
			continue
		}
		var l line
		if err := json.Unmarshal(in.Bytes(), &l); err != nil {
			return p, err
		}
		c, err := state.ParseEventCursor(l.Cursor)
		if err != nil {
			return p, err
		}
		p.events = append(p.events, state.PastEvent{Cursor: c, At: l.At, Event: l.Event})
	}
	return p, in.Err()
}

// indexOf reads the index out of a key; false for what is no piece.
func indexOf(key string) (index uint64, ok bool) {
	name := key[strings.LastIndexByte(key, '/')+1:]
	n, err := fmt.Sscanf(name, "%d"+suffix, &index)
	return index, err == nil && n == 1
}
