// Package bucketprobe tests the bucket as a step uses it, for an agent's health check and `slipway doctor`.
package bucketprobe

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// size exceeds a packet, so that the probe fails on a path that loses large ones.
const size = 32 << 10

// ErrNotDeleted is in the error of a probe that has only failed to delete its object. Steps work without that.
var ErrNotDeleted = errors.New("the test object remains")

// StepPrefix returns a prefix among the attempts of a pool's tenant, which is empty for a shared pool.
// Any policy that lets steps upload allows it.
func StepPrefix(storePrefix, cluster string, tenant ci.TenantID) string {
	root := logpath.Scheme + path.Join("bucket", storePrefix, cluster) // keys do not contain the bucket's name
	return logpath.Runs(root, cmp.Or(tenant, ci.DefaultTenant)) + "_probe"
}

// Run writes an object below prefix, reads it and deletes it.
func Run(ctx context.Context, b objectstore.Bucket, prefix string) error {
	key := path.Join(".", prefix, "doctor", id.New())
	_, err := b.Put(ctx, key, bytes.NewReader(make([]byte, size)), size, objectstore.PutOptions{})
	if err != nil {
		return err
	}
	err = read(ctx, b, key)
	deleteErr := b.Delete(ctx, key)
	if err == nil && deleteErr != nil {
		return fmt.Errorf("%w: %w", ErrNotDeleted, deleteErr)
	}
	return err
}

func read(ctx context.Context, b objectstore.Bucket, key string) error {
	r, err := b.Get(ctx, key, 0, size)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.CopyN(io.Discard, r, size)
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", key, err)
	}
	return nil
}
