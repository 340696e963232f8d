package toolserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"sync/atomic"

	"github.com/slipway-ci/slipway/agent/runs/toolclient"
	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

const (
	// maxOrigins limits the results of an attempt whose conditions are stored, because each takes an entry.
	maxOrigins = 2000
	// maxNote limits the explanation of a miss, in which a step can choose the names.
	maxNote = 500
)

// cache is one tool's session. A compiler's output is stored under the tool's own key, which covers the toolchain.
// Any other entry is a result, and is stored under a key that also covers its conditions.
type cache struct {
	*toolstore.Session
	grant    ci.ToolCacheGrant
	origins  atomic.Int64
	replayed atomic.Bool            // a result was found
	note     atomic.Pointer[string] // for the step's log
}

// findResult does not count the request.
func (c *cache) findResult(ctx context.Context, under *conditions, key toolstore.Key) (toolstore.Entry, bool) {
	if under.unshared != "" {
		return toolstore.Entry{}, false
	}
	e, ok := c.Find(ctx, under.resultKey(key))
	if ok {
		c.replayed.Store(true)
	}
	return e, ok
}

// putResult may return without reading r.
func (c *cache) putResult(under *conditions, key toolstore.Key, r io.Reader, size int64, want *toolstore.Digest) error {
	if under.unshared != "" {
		c.note.Store(new("results are not shared, because " + under.unshared))
		return nil
	}
	err := c.Put(under.resultKey(key), r, size, want)
	if err == nil && c.origins.Add(1) <= maxOrigins {
		_ = c.Put(under.originKey(key), bytes.NewReader(under.encoded), int64(len(under.encoded)), nil) // Put has warned
	}
	return err
}

// explainMiss notes the first result that exists only under other conditions.
func (c *cache) explainMiss(ctx context.Context, under *conditions, key toolstore.Key) {
	if c.note.Load() != nil {
		return
	}
	e, ok := c.Find(ctx, under.originKey(key))
	if !ok {
		return
	}
	content, err := e.Open()
	if err != nil {
		return
	}
	defer content.Close()
	var stored stepenv.Parts
	err = json.NewDecoder(io.LimitReader(content, toolclient.MaxObserved)).Decode(&stored)
	if err != nil {
		return
	}
	why := cmp.Or(under.unshared, under.differences(stored))
	if why != "" {
		c.note.Store(new("a stored result does not apply: " + ci.Cut(why, maxNote)))
	}
}
