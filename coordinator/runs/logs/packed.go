package logs

import (
	"context"
	"io"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// packed returns the chunk that has record number from, as it is stored. The page is empty if the index of the
// finished log does not list such a chunk among several.
func (r *Reader) packed(ctx context.Context, p logpath.Path, whole ci.LogManifest, from int64) (Page, error) {
	leave, err := r.enter(ctx)
	if err != nil {
		return Page{}, err
	}
	defer leave()
	index, err := r.index(ctx, p, whole)
	if err != nil && ci.KindOf(err) != ci.NotFound {
		return Page{}, err
	}
	i := index.Find(from)
	if !index.Complete || len(index.Chunks) < 2 || i == len(index.Chunks) {
		return Page{}, nil
	}
	c := index.Chunks[i]
	if from < c.Line || c.Lines > maxChunk { // the step may have written the index
		return Page{}, nil
	}
	body, err := r.cfg.Bucket.Get(ctx, p.Chunk(c.N), 0, maxObject)
	if err != nil {
		return Page{}, err
	}
	defer func() { _ = body.Close() }()
	data, err := io.ReadAll(io.LimitReader(body, maxObject))
	if err != nil {
		return Page{}, ci.Errorf(ci.Unavailable, "cannot read %s: %w", p.Chunk(c.N), err)
	}
	next := c.Line + c.Lines
	return Page{Chunk: data, Skip: from - c.Line, InChunk: next - from, Next: next, End: i+1 == len(index.Chunks)}, nil
}
