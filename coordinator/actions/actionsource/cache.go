package actionsource

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// The limits of one commit, and of the cache.
const (
	maxActionBytes = 512 << 20
	maxActionFiles = 100_000
	maxCacheBytes  = 10 << 30
	maxCacheAge    = 90 * 24 * time.Hour
)

const archiveSuffix = ".tar.zst"

// key includes the audience, so that knowing a commit's name is not enough to read it.
func (s *Service) key(o origin, commit string) string {
	sum := sha256.Sum256([]byte(o.audience + "\n" + strings.ToLower(o.url)))
	return fmt.Sprintf("%s%x-%s%s", s.cfg.Prefix, sum[:16], commit, archiveSuffix)
}

// ensure puts a commit into the cache, and returns its key. It contacts the host only if the cache lacks it.
func (s *Service) ensure(ctx context.Context, o origin, ref, commit string) (string, error) {
	key := s.key(o, commit)
	if _, err := s.cfg.Bucket.Stat(ctx, key); err == nil || ci.KindOf(err) != ci.NotFound {
		return key, err
	}
	lock := s.downloads[crc32.ChecksumIEEE([]byte(key))%uint32(len(s.downloads))]
	select {
	case lock <- struct{}{}:
		defer func() { <-lock }()
	case <-ctx.Done():
		return "", ci.Errorf(ci.Unavailable, "cannot fetch %s@%s: %w", o.name, ref, ctx.Err())
	}
	if _, err := s.cfg.Bucket.Stat(ctx, key); err == nil {
		return key, nil
	}
	if err := s.download(ctx, o, commit, key); err != nil {
		return "", o.explain(ref, err)
	}
	if err := s.prune(ctx, time.Now()); err != nil {
		s.cfg.Log.WarnContext(ctx, "cannot delete old actions from the bucket", "error", err)
	}
	return key, nil
}

func (s *Service) download(ctx context.Context, o origin, commit, key string) error {
	client, err := s.client(ctx, o)
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	// The first error is the cause of the other side's.
	g, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	defer stop()
	g.Go(func() error {
		if err := client.Archive(ctx, o.url, commit, forge.ArchiveOptions{MaxBytes: maxActionBytes, MaxFiles: maxActionFiles}, z); err != nil {
			return err
		}
		if err := z.Close(); err != nil {
			return err
		}
		return w.Close()
	})
	g.Go(func() error {
		_, err := s.cfg.Bucket.Put(ctx, key, r, -1, objectstore.PutOptions{})
		return err
	})
	return g.Wait()
}

// prune runs after each download, which is the only time that the cache grows.
func (s *Service) prune(ctx context.Context, now time.Time) error {
	var all []objectstore.Object
	for after := ""; ; after = all[len(all)-1].Key {
		page, err := s.cfg.Bucket.List(ctx, s.cfg.Prefix, after)
		if err != nil {
			return err
		}
		if all = append(all, page...); len(page) < objectstore.ListPage {
			break
		}
	}
	pinned := map[string]bool{}
	s.cfg.View().ActiveRuns(func(r *ci.Run) bool {
		if r.Actions != nil {
			for _, pin := range r.Actions.Pins {
				pinned[pin.Commit] = true
			}
		}
		return true
	})
	if keys := expired(all, pinned, now); len(keys) > 0 {
		return s.cfg.Bucket.Delete(ctx, keys...)
	}
	return nil
}

// expired returns the keys that are too old or do not fit. It keeps the commits of active runs first, then the newest.
func expired(all []objectstore.Object, pinned map[string]bool, now time.Time) (keys []string) {
	inUse := func(o objectstore.Object) bool {
		return pinned[strings.TrimSuffix(o.Key[strings.LastIndex(o.Key, "-")+1:], archiveSuffix)]
	}
	for i, o := range all {
		if inUse(o) {
			all[i].ModTime = now
		}
	}
	slices.SortStableFunc(all, func(a, b objectstore.Object) int { return b.ModTime.Compare(a.ModTime) })
	var total int64
	for _, o := range all {
		if total += o.Size; total > maxCacheBytes || now.Sub(o.ModTime) > maxCacheAge {
			keys = append(keys, o.Key)
		}
	}
	return keys
}
