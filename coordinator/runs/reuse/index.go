package reuse

import (
	"bytes"
	"context"
	"crypto/hmac"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// latestName stands in the place of a key for the outline of a scope's latest result.
	latestName = "latest"
	maxObject  = 8 << 20
)

// entry is how the latest execution with a key ended.
type entry struct {
	// Failed hides older results: a step that has failed with these inputs must execute again.
	Failed bool `json:",omitempty"`
	At     time.Time
	Result state.ReusedResult
	// Platform is empty in entries of version 0.5.0 and earlier.
	Platform string `json:",omitempty"`
}

// index keeps entries and outlines among a tenant's remote caches, whose age and size limits apply to them.
// An object is a signature, a newline and JSON.
type index struct {
	bucket Bucket
	root   string
	signer signer
}

// object returns a key in the bucket. Its base name starts with the trust level, by which caches are evicted.
func (x index) object(s scope, name string) string {
	digest := x.signer.sum(s.owner, s.workflow, s.step, s.fork, name)
	return logpath.Caches(x.root, s.tenant) + "results/" + s.trust.String() + "-" + digest
}

func (x index) put(ctx context.Context, s scope, name string, value any) error {
	key := x.object(s, name)
	body := encode(value)
	data := append([]byte(x.signer.sum(key, string(body))+"\n"), body...)
	_, err := x.bucket.Put(ctx, key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	return err
}

// read returns an object of the index. It returns nil for one that is missing, or that this cluster has not written there.
func read[T any](ctx context.Context, x index, s scope, name string) (*T, error) {
	key := x.object(s, name)
	object, err := x.bucket.Get(ctx, key, 0, maxObject)
	if ci.KindOf(err) == ci.NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = object.Close() }()
	data, err := io.ReadAll(object)
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot read %s: %w", key, err)
	}
	signature, body, _ := bytes.Cut(data, []byte("\n"))
	if !hmac.Equal(signature, []byte(x.signer.sum(key, string(body)))) {
		return nil, nil
	}
	var value T
	return &value, json.Unmarshal(body, &value)
}

// misdated reports whether an entry is dated in the future, so that it would outrank later results.
func (e *entry) misdated() bool { return walltime.Future(e.At, time.Now()) }

// newest returns the latest entry with a key, or nil. Of a scope that is not trusted, only a failure counts.
func (x index) newest(ctx context.Context, key string, trusted, failures []scope) (*entry, error) {
	isTrusted := func(s scope) bool { return slices.Contains(trusted, s) }
	others := slices.DeleteFunc(slices.Clone(failures), isTrusted)
	var newest *entry
	for _, s := range slices.Concat(trusted, others) {
		found, err := read[entry](ctx, x, s, key)
		if err != nil {
			return nil, err
		}
		counts := found != nil && (found.Failed || isTrusted(s) && !found.misdated())
		if counts && (newest == nil || found.At.After(newest.At)) {
			newest = found
		}
	}
	return newest, nil
}

func encode(value any) []byte {
	data, _ := json.Marshal(value) // the values are plain data
	return data
}
