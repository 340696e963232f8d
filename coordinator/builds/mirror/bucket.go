package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// recordTimeout bounds the requests for small objects, so that a pull soon falls back from an unavailable bucket.
	recordTimeout = 5 * time.Second
	maxRecord     = 16 << 10
)

func notFound(err error) bool { return err != nil && ci.KindOf(err) == ci.NotFound }

// readRecord returns the zero value for a missing or damaged record.
func readRecord[T any](ctx context.Context, bucket objectstore.Bucket, key string) (none T, _ error) {
	body, err := bucket.Get(ctx, key, 0, -1)
	if notFound(err) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, maxRecord))
	var record T
	if err != nil || json.Unmarshal(data, &record) != nil {
		return none, err
	}
	return record, nil
}

func (m *Mirror) writeRecord(ctx context.Context, key string, record any) error {
	data, err := json.Marshal(record)
	if err != nil {
		return err
	}
	return m.put(ctx, key, data)
}

func (m *Mirror) put(ctx context.Context, key string, data []byte) error {
	_, err := m.cfg.Bucket.Put(ctx, key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	return err
}

func (m *Mirror) walk(ctx context.Context, prefix string, visit func(objectstore.Object)) error {
	for after := ""; ; {
		page, err := m.cfg.Bucket.List(ctx, prefix, after)
		for _, o := range page {
			visit(o)
		}
		if err != nil || len(page) < objectstore.ListPage {
			return err
		}
		after = page[len(page)-1].Key
	}
}

func (m *Mirror) deleteIf(ctx context.Context, prefix string, unwanted func(objectstore.Object) bool) error {
	var keys []string
	err := m.walk(ctx, prefix, func(o objectstore.Object) {
		if unwanted(o) {
			keys = append(keys, o.Key)
		}
	})
	if err != nil || len(keys) == 0 {
		return err
	}
	return m.cfg.Bucket.Delete(ctx, keys...)
}

// discard deletes a directory, even if the request that found it invalid has ended.
func (m *Mirror) discard(ctx context.Context, dir string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	err := m.deleteIf(ctx, dir, func(objectstore.Object) bool { return true })
	if err != nil {
		m.cfg.Log.WarnContext(ctx, "cannot delete from the image mirror", "error", err)
	}
}
