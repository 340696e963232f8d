package reuse

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

const (
	// treeTimeout bounds the listing of a run's files, with its wait for a turn.
	treeTimeout = time.Minute
	// treesPerTenant bounds the concurrent listings, so that one tenant's slow server delays no other.
	treesPerTenant = 4
	// maxCachedFiles bounds the cache of listings, and the listing of an uploaded work tree.
	maxCachedFiles = 500_000
	maxCachedTrees = 256
)

// trees lists the files of runs, once for all of their steps.
type trees struct {
	loop    *Loop
	flights singleflight.Group
	cached  *memcache.Cache[string, []File]

	mu    sync.Mutex
	turns map[ci.TenantID]*semaphore.Weighted
}

func newTrees(loop *Loop) *trees {
	return &trees{loop: loop, cached: memcache.New[string, []File](maxCachedFiles), turns: map[ci.TenantID]*semaphore.Weighted{}}
}

// of returns the files of a run's source, sorted by path. The caller must not change them.
func (t *trees) of(ctx context.Context, r *ci.Run) ([]File, error) {
	if r.Source.Archive == "" && r.Source.SHA == "" {
		return nil, nil
	}
	// The trust level decides which credentials read the repository.
	key := fmt.Sprintf("%q", []string{string(r.Tenant), string(r.Trust), r.Source.Repo, r.Source.SHA, r.Source.Archive})
	value, err, _ := t.flights.Do(key, func() (any, error) {
		files, ok := t.cached.Get(key)
		if ok {
			return files, nil
		}
		turns := t.turnsOf(r.Tenant)
		ctx, cancel := context.WithTimeout(ctx, treeTimeout)
		defer cancel()
		err := turns.Acquire(ctx, 1)
		if err != nil {
			return nil, err
		}
		defer turns.Release(1)
		files, err = t.list(ctx, r)
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
		t.keep(key, files)
		return files, nil
	})
	files, _ := value.([]File)
	return files, err
}

func (t *trees) turnsOf(tenant ci.TenantID) *semaphore.Weighted {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.turns[tenant] == nil {
		t.turns[tenant] = semaphore.NewWeighted(treesPerTenant)
	}
	return t.turns[tenant]
}

// keep caches a listing. The smallest weight limits the number of listings, and the largest lets any listing fit alone.
func (t *trees) keep(key string, files []File) {
	if len(files) > 0 {
		t.cached.Put(key, files, min(max(len(files), maxCachedFiles/maxCachedTrees), maxCachedFiles))
	}
}

func (t *trees) list(ctx context.Context, r *ci.Run) ([]File, error) {
	if r.Source.Archive != "" {
		return t.listUpload(ctx, r)
	}
	files, err := t.loop.Commit(ctx, r)
	if err != nil && r.Trigger == nil {
		// Any member can name any URL, and must not learn what a server near the coordinator answers.
		t.loop.Log.InfoContext(ctx, "cannot list the commit of a submitted run", "run", r.ID, "error", err)
		return nil, errors.New("the coordinator cannot fetch the commit; add a git credential, link the repository, or use --local")
	}
	return files, err
}

// listUpload reads a source archive. Like the agent, it verifies the archive's checksum.
func (t *trees) listUpload(ctx context.Context, r *ci.Run) (files []File, _ error) {
	open := func(sum string) (io.ReadCloser, error) {
		object, err := t.loop.Bucket.Get(ctx, logpath.Source(t.loop.Root, r.Tenant, sum), 0, -1)
		return &verifiedReader{ReadCloser: object, want: sum, read: sha256.New()}, err
	}
	limits := sourcearchive.Limits{Files: maxCachedFiles, Unpacked: sourcearchive.MaxBytes}
	for entry, err := range sourcearchive.Entries(open, r.Source.Archive, limits) {
		if err != nil {
			return nil, err
		}
		data := sha256.New()
		_, _ = io.WriteString(data, entry.Linkname+entry.PAXRecords[ci.SubmoduleRecord]) // never fails
		_, err = io.Copy(data, entry.Reader)
		if err != nil {
			return nil, err
		}
		files = append(files, File{Path: path.Clean(entry.Name), Content: fmt.Sprintf("%c %o %x", entry.Typeflag, entry.Mode, data.Sum(nil))})
	}
	return files, nil
}

// verifiedReader fails at its end unless its bytes have the SHA-256 want.
type verifiedReader struct {
	io.ReadCloser
	want string
	read hash.Hash
}

// Read implements io.Reader.
func (v *verifiedReader) Read(p []byte) (int, error) {
	n, err := v.ReadCloser.Read(p)
	v.read.Write(p[:n])
	if errors.Is(err, io.EOF) && hex.EncodeToString(v.read.Sum(nil)) != v.want {
		err = errors.New("the uploaded work tree is damaged")
	}
	return n, err
}
