// Package archive keeps what is over and old: the leader moves finished runs and
// audit entries from the state into the bucket, and any member reads them there.
package archive

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"io"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/coordinator/identity/auditkey"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// maxText bounds what is unpacked of one object: no run of the state is larger.
	maxText = 256 << 20
	// putWithin is far less than the time for which the state keeps a run, so that a
	// leader of before cannot write an old record over a new one.
	putWithin = 30 * time.Second
	// together is how many objects are written or read at once.
	together = 16
)

// Archive is where the old runs and audit entries of a cluster lie in its bucket:
//
//	t/<tenant>/r/<run>/run.json.zst      the run, its workflow in it
//	t/<tenant>/runs/<day>/<run>          empty, to list runs by their age
//	run-index/<sequence>_<term>          a segment of the index of all runs; see DESIGN.md
//	audit/<epoch>/<first>.ndjson.zst     a thousand entries, named by the first
type Archive struct {
	// Vault opens the audit signing key. Set it before the first use.
	Vault auditkey.Vault
	// Term names the leader's term that ctx is bound to, or else the current one. Set it before the first use.
	Term func(ctx context.Context) string

	bucket objectstore.Bucket
	root   string
	secret func() []byte
	// Both serve whole buffers to any number of callers. Made anew for each object,
	// they cost many times what is in it.
	// The encoders are pooled, because a shared one would keep 1.4 MiB for each CPU permanently.
	zips     sync.Pool
	unzip    *zstd.Decoder
	segments *memcache.Cache[string, *segment] // of the index, by name
}

// New returns the archive of a cluster, whose root is s3://bucket/prefix/<cluster id>
// and whose secret only coordinators know.
func New(b objectstore.Bucket, root string, secret func() []byte) *Archive {
	unzip, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxText))
	if err != nil {
		panic("zstd refuses fixed options: " + err.Error())
	}
	return &Archive{
		bucket: b, root: root, secret: secret, zips: sync.Pool{New: newEncoder}, unzip: unzip,
		segments: memcache.New[string, *segment](indexCacheBytes), Term: func(context.Context) string { return "0" },
	}
}

func newEncoder() any {
	zip, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
	if err != nil {
		panic("zstd refuses fixed options: " + err.Error())
	}
	return zip
}

// recordVersion is that of the form below. A later one is refused, not guessed at.
const recordVersion = 1

// record is what run.json.zst holds.
type record struct {
	Version int
	MAC     []byte          // of Run: agents may write to the bucket, and a retry runs what stands there
	Run     json.RawMessage // ci.Run
}

func (a *Archive) mac(run []byte) []byte {
	m := hmac.New(sha256.New, a.secret())
	m.Write([]byte("archived run\n")) // no other use of the secret begins so
	m.Write(run)
	return m.Sum(nil)
}

// mark is the key that lists a run. The day is that of its id, so that keys have
// the order of ids.
func (a *Archive) mark(t ci.TenantID, run ci.RunID) string {
	return logpath.RunMark(a.root, t, id.Time(string(run)), run)
}

// put writes a run, and returns once it is there.
func (a *Archive) put(ctx context.Context, r *ci.Run) error {
	run, err := json.Marshal(r)
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot write the record of run %s: %w", r.ID, err)
	}
	text, err := json.Marshal(record{Version: recordVersion, MAC: a.mac(run), Run: run})
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot write the record of run %s: %w", r.ID, err)
	}
	if err := a.store(ctx, logpath.RunRecord(a.root, r.Tenant, r.ID), text); err != nil {
		return err
	}
	return a.store(ctx, a.mark(r.Tenant, r.ID), nil)
}

// store puts an object, packed unless it is empty, and looks whether it is there:
// what it holds is about to be dropped elsewhere.
func (a *Archive) store(ctx context.Context, key string, text []byte) error {
	ctx, cancel := context.WithTimeout(ctx, putWithin)
	defer cancel()
	var data []byte
	if len(text) > 0 {
		zip := a.zips.Get().(*zstd.Encoder)
		data = zip.EncodeAll(text, nil)
		a.zips.Put(zip)
	}
	etag, err := a.bucket.Put(ctx, key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	if err != nil {
		return err
	}
	o, err := a.bucket.Stat(ctx, key)
	if err != nil {
		return err
	}
	if o.ETag != etag || o.Size != int64(len(data)) {
		return ci.Errorf(ci.Unavailable, "%s does not match what was uploaded: it has %d bytes and the ETag %s, not %d and %s", key, o.Size, o.ETag, len(data), etag)
	}
	return nil
}

// load reads an object that store has written.
func (a *Archive) load(ctx context.Context, key string) ([]byte, error) {
	body, err := a.bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	data, err := io.ReadAll(io.LimitReader(body, maxText))
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot read %s: %w", key, err)
	}
	text, err := a.unzip.DecodeAll(data, nil)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot unpack %s: %w", key, err)
	}
	return text, nil
}

// Run returns a run as it left the state, or ci.NotFound.
func (a *Archive) Run(ctx context.Context, t ci.TenantID, run ci.RunID) (*ci.Run, error) {
	key := logpath.RunRecord(a.root, t, run)
	text, err := a.load(ctx, key)
	if err != nil {
		return nil, err
	}
	var rec record
	if err := json.Unmarshal(text, &rec); err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot use %s: %w", key, err)
	}
	switch {
	case rec.Version != recordVersion:
		return nil, ci.Errorf(ci.Internal, "cannot use %s: it has version %d, and this binary supports %d", key, rec.Version, recordVersion)
	case !hmac.Equal(rec.MAC, a.mac(rec.Run)):
		return nil, ci.Errorf(ci.Internal, "cannot use %s: no coordinator of this cluster has written it", key)
	}
	r := new(ci.Run)
	dec := json.NewDecoder(bytes.NewReader(rec.Run))
	dec.DisallowUnknownFields() // what is not understood would be lost when the run goes on
	if err := dec.Decode(r); err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot use %s, which a later version may have written: %w", key, err)
	}
	if r.ID != run || r.Tenant != t || r.Workflow == nil {
		return nil, ci.Errorf(ci.Internal, "cannot use %s: it is the record of run %s of tenant %s", key, r.ID, r.Tenant)
	}
	return r, nil
}
