package cache

import (
	"context"
	"io"

	"github.com/slipway-ci/slipway/agent/internal/runs/preparation"
	"github.com/slipway-ci/slipway/agent/internal/runs/readahead"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

const (
	rangeSize = 4 << 20
	// maxDownloads limits the tries for an archive that other hosts keep replacing.
	maxDownloads = 3
)

// download unpacks an object into the new directory data, and returns the size of its files.
// It updates object if the archive is replaced meanwhile.
func (m *Manager) download(ctx context.Context, r *remote, object *objectstore.Object, data string) (int64, error) {
	for try := 1; ; try++ {
		size, err := r.unpackRanges(ctx, *object, data)
		if err == nil || try == maxDownloads {
			return size, err
		}
		// Ranges of two uploads do not match the signature.
		latest, replaced := r.replacement(ctx, *object)
		if !replaced || m.cfg.RemoveAll(data) != nil {
			return 0, err
		}
		*object = latest
	}
}

func (r *remote) replacement(ctx context.Context, old objectstore.Object) (objectstore.Object, bool) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	latest, err := r.bucket.Stat(ctx, old.Key)
	return latest, err == nil && latest.ETag != old.ETag
}

func (r *remote) unpackRanges(ctx context.Context, object objectstore.Object, data string) (int64, error) {
	err := makeData(data)
	if err != nil {
		return 0, err
	}
	var sizes []int64
	for left := object.Size; left > 0; left -= rangeSize {
		sizes = append(sizes, min(left, rangeSize))
	}
	open := func(ctx context.Context, part int) (io.ReadCloser, error) {
		return r.bucket.Get(ctx, object.Key, int64(part)*rangeSize, sizes[part])
	}
	body := readahead.Pipe(ctx, func(ctx context.Context, w io.Writer) error {
		n, err := readahead.Parts{Sizes: sizes, Open: open, Stall: stallTimeout}.Copy(ctx, w)
		preparation.Downloaded(ctx, n)
		return err
	})
	defer body.Close()
	return unpack(body, data, r.signer(object.Key), r.limit())
}
