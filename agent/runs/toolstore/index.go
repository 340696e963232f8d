package toolstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// mergeAt is the number of segments at which the writer of the newest one merges them. At
	// forceMergeAt any writer does, because a host's clock may be ahead.
	mergeAt      = 8
	forceMergeAt = 32
	// maxSegments limits how many segments are read.
	maxSegments = 128
	// maxCandidates limits the packs of a scope that are tried for a key.
	maxCandidates = 3
)

// index is a copy of a scope's segments in a temporary file.
type index struct {
	file     *os.File // nil without segments
	segments []segment
}

func (x index) close() {
	if x.file != nil {
		_ = x.file.Close()
	}
}

func (x index) find(key Key) (packs []packRef) {
	for _, s := range x.segments {
		packs = append(packs, s.find(key)...)
	}
	slices.SortFunc(packs, newestFirst)
	packs = slices.Compact(packs)
	return packs[:min(len(packs), maxCandidates)]
}

// listSegments returns the newest segments first.
func (b *bucket) listSegments(ctx context.Context, s *scope) ([]objectstore.Object, error) {
	objects, err := b.list(ctx, b.key(s, kindIndex, ""))
	return objects[:min(len(objects), maxSegments)], err
}

// loadIndex lists again if a merge deletes a segment meanwhile. With an error, it returns a part of the index.
func (b *bucket) loadIndex(ctx context.Context, s *scope) (index, error) {
	for try := 1; ; try++ {
		objects, err := b.listSegments(ctx, s)
		if err != nil || len(objects) == 0 {
			return index{}, err
		}
		x, err := b.readSegments(ctx, s, objects)
		if !isMissing(err) || try == 3 {
			return x, err
		}
		x.close()
	}
}

func (b *bucket) readSegments(ctx context.Context, s *scope, objects []objectstore.Object) (index, error) {
	file, err := s.scratch()
	if err != nil {
		return index{}, err
	}
	x := index{file, make([]segment, len(objects))}
	var g errgroup.Group
	g.SetLimit(parallelDownloads)
	for i, o := range objects {
		start := int64(i) * maxSegmentSize // the file is sparse
		g.Go(func() error {
			return b.read(ctx, o.Key, 0, maxSegmentSize, func(r io.Reader) error {
				size, err := io.Copy(io.NewOffsetWriter(file, start), r)
				x.segments[i] = openSegment(io.NewSectionReader(file, start, size), size)
				return err
			})
		})
	}
	err = g.Wait()
	return x, err
}

func (b *bucket) writeSegment(ctx context.Context, s *scope, c packContents) (key string, err error) {
	key = b.key(s, kindIndex, fmt.Sprintf("%016x%016x", math.MaxInt64-time.Now().UnixNano(), rand.Uint64()))
	data := c.encode()
	return key, b.write(ctx, key, bytes.NewReader(data), int64(len(data)))
}

// mergeIndex follows the write of the segment own. Writers need no lock: each adds a segment under a new name, and a merge
// deletes only the segments that it has copied.
func (b *bucket) mergeIndex(ctx context.Context, s *scope, own string) error {
	objects, err := b.listSegments(ctx, s)
	if err != nil || len(objects) < mergeAt {
		return err
	}
	if objects[0].Key != own && len(objects) < forceMergeAt {
		return nil
	}
	x, err := b.readSegments(ctx, s, objects)
	defer x.close()
	if err != nil {
		return err
	}
	merged := packContents{}
	var keys []string
	for i, segment := range x.segments {
		err = segment.addTo(merged, s.id)
		if err != nil {
			return err
		}
		keys = append(keys, objects[i].Key)
	}
	_, err = b.writeSegment(ctx, s, merged)
	if err != nil {
		return err
	}
	return b.delete(ctx, keys)
}
