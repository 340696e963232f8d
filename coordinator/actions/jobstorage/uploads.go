package jobstorage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/jobartifact"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// maxSize limits one cache or artifact. Clients wait only a few minutes for its blocks to be joined.
	maxSize = 10 << 30
	// maxWritten limits what one attempt sends to one coordinator. Each request counts as at least minCharge.
	maxWritten = 50 << 30
	minCharge  = 256 << 10
)

// upload is a cache or an artifact that an attempt has begun to send.
type upload struct {
	ID       int64
	Cache    *cacheKey           `json:",omitempty"`
	Artifact *jobartifact.Record `json:",omitempty"`
	// Size is set with Stored, when the content is in its final place.
	Stored bool
	Size   int64
}

// uploadID derives an ID from names, because a client completes an upload by name. JavaScript's numbers have 53 bits.
func uploadID(names ...string) int64 {
	data, _ := json.Marshal(names) // strings always encode
	sum := sha256.Sum256(data)
	return int64(binary.BigEndian.Uint64(sum[:])>>12) + 1
}

func (s session) uploadPrefix(id int64) string {
	return s.staging() + string(s.Attempt.ID) + "." + strconv.FormatInt(id, 10) + "/"
}

func (s session) blockPrefix(id int64) string { return s.uploadPrefix(id) + "block-" }

func (s session) uploadURL(id int64) string { return s.blobURL("uploads/" + strconv.FormatInt(id, 10)) }

// mayWrite admits a request that writes size bytes.
func (s session) mayWrite(size int64) error {
	if s.Attempt.Decided() != 0 {
		return ci.Errorf(ci.Forbidden, "job %s has finished", s.Step.ID)
	}
	return s.budget.take(s.Attempt.ID, max(size, minCharge), time.Now())
}

// begin starts an upload, without the blocks of an earlier try.
func (s session) begin(ctx context.Context, u *upload) error {
	if err := s.mayWrite(0); err != nil {
		return err
	}
	if err := s.remove(ctx, s.blockPrefix(u.ID), time.Time{}); err != nil {
		return err
	}
	return s.save(ctx, u)
}

func (s session) save(ctx context.Context, u *upload) error {
	data, err := json.Marshal(u)
	if err != nil {
		return err
	}
	return s.store.put(ctx, s.uploadPrefix(u.ID)+"upload", bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
}

func (s session) load(ctx context.Context, id int64) (*upload, error) {
	o, err := s.cfg.Bucket.Stat(ctx, s.uploadPrefix(id)+"upload")
	if ci.KindOf(err) == ci.NotFound {
		return nil, ci.Errorf(ci.NotFound, "this job has no such upload in progress")
	} else if err != nil {
		return nil, err
	}
	body, err := s.store.open(ctx, o)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, maxMessage))
	if err != nil {
		return nil, err
	}
	var u upload
	return &u, json.Unmarshal(data, &u)
}

func pathID(r *http.Request) (int64, error) {
	id, err := strconv.ParseInt(r.PathValue("id"), 10, 64)
	if err != nil {
		return 0, ci.Errorf(ci.Invalid, "%q is not an ID", ci.Cut(r.PathValue("id"), 40))
	}
	return id, nil
}

// requested returns the upload that a request's path names.
func (s session) requested(r *http.Request) (*upload, error) {
	id, err := pathID(r)
	if err != nil {
		return nil, err
	}
	return s.load(r.Context(), id)
}

// end removes what an upload has staged. The leader sweeps whatever a failure leaves.
func (s session) end(ctx context.Context, u *upload) {
	if err := s.remove(ctx, s.uploadPrefix(u.ID), time.Time{}); err != nil {
		s.cfg.Log.WarnContext(ctx, "cannot delete the blocks of a job's upload", "attempt", s.Attempt.ID, "error", err)
	}
}

func (s session) checkSize(u *upload, size int64) error {
	what, limit := "an artifact", int64(maxSize)
	if u.Cache != nil {
		what, limit = "a cache", min(limit, s.cfg.CacheQuota)
	}
	if size > limit {
		return ci.Errorf(ci.Invalid, "cannot store %s of %s: the limit is %s", what, ci.Size(size), ci.Size(limit))
	}
	return nil
}

// admit checks a request with size bytes of an upload's content.
func (s session) admit(u *upload, size int64) error {
	if size < 0 {
		return ci.Errorf(ci.Invalid, "an upload needs a Content-Length")
	}
	if err := s.checkSize(u, size); err != nil {
		return err
	}
	return s.mayWrite(size)
}

func (s session) putBlock(ctx context.Context, u *upload, name string, content io.Reader, size int64) error {
	if err := s.admit(u, size); err != nil {
		return err
	}
	return s.store.put(ctx, s.blockPrefix(u.ID)+name, content, size, objectstore.PutOptions{})
}

// join commits blocks in the given order.
func (s session) join(ctx context.Context, u *upload, blocks []objectstore.Object) error {
	var size int64
	for _, b := range blocks {
		size += b.Size - sealSize
	}
	if err := errors.Join(s.checkSize(u, size), s.mayWrite(0)); err != nil {
		return err
	}
	content := &blockReader{blocks: blocks, open: func(o objectstore.Object) (io.ReadCloser, error) { return s.store.open(ctx, o) }}
	defer content.close()
	return s.commit(ctx, u, content, size)
}

// commit writes an upload's content to its final place.
func (s session) commit(ctx context.Context, u *upload, content io.Reader, size int64) error {
	write := s.writeArtifact
	if u.Cache != nil {
		write = s.writeCache
	}
	if err := write(ctx, u, content, size); err != nil {
		return err
	}
	u.Stored, u.Size = true, size
	return s.save(ctx, u)
}

// checkStored compares an upload with the size that its client has sent.
func (u *upload) checkStored(size int64) error {
	switch {
	case !u.Stored:
		return ci.Errorf(ci.Invalid, "the upload has no content yet")
	case u.Size != size:
		return ci.Errorf(ci.Invalid, "the upload has %d bytes, not %d", u.Size, size)
	}
	return nil
}

// blockReader reads blocks one after the other.
type blockReader struct {
	blocks  []objectstore.Object
	open    func(objectstore.Object) (io.ReadCloser, error)
	current io.ReadCloser
}

// Read implements io.Reader.
func (b *blockReader) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		if b.current == nil {
			if len(b.blocks) == 0 {
				return 0, io.EOF
			}
			if b.current, err = b.open(b.blocks[0]); err != nil {
				return 0, err
			}
			b.blocks = b.blocks[1:]
		}
		if n, err = b.current.Read(p); errors.Is(err, io.EOF) {
			b.close()
			err = nil
		}
	}
	return n, err
}

func (b *blockReader) close() {
	if b.current != nil {
		_ = b.current.Close() // it was only read
		b.current = nil
	}
}

// budget counts what attempts have written through this coordinator.
type budget struct {
	mu   sync.Mutex
	used map[ci.AttemptID]*spent
}

type spent struct {
	bytes int64
	last  time.Time
}

func (b *budget) take(id ci.AttemptID, bytes int64, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used == nil {
		b.used = map[ci.AttemptID]*spent{}
	}
	if b.used[id] == nil {
		maps.DeleteFunc(b.used, func(_ ci.AttemptID, s *spent) bool { return now.Sub(s.last) > stagingLife })
		b.used[id] = &spent{}
	}
	s := b.used[id]
	if s.last = now; s.bytes+bytes > maxWritten {
		return ci.Errorf(ci.Exhausted, "this job has reached the limit of %s for all its caches and artifacts", ci.Size(maxWritten))
	}
	s.bytes += bytes
	return nil
}
