package coordinator

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// locationFile in the data directory says where this node last found the cluster's marker.
	locationFile    = "bucket-location"
	locationTimeout = 30 * time.Second
)

func (c *coordinator) bucketLocation() string {
	if c.cfg.Bucket.Endpoint == "" {
		return c.root
	}
	return c.root + " at " + c.cfg.Bucket.Endpoint
}

// checkBucketLocation refuses a changed endpoint, bucket or prefix unless the cluster's objects are there too.
// The state has only relative keys, so all logs, images and backups would otherwise seem deleted.
func (c *coordinator) checkBucketLocation(ctx context.Context) error {
	path := filepath.Join(c.cfg.Dir, locationFile)
	saved, _ := os.ReadFile(path) // a new node has none
	if len(saved) == 0 || string(saved) == c.bucketLocation() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, locationTimeout)
	defer cancel()
	_, err := c.bucket.Stat(ctx, c.marker().Key)
	if err != nil {
		return ci.FieldErrorf(ci.Invalid, "store", "cannot find the cluster's data in %s (%w); it was in %s: "+
			"restore the store settings, copy all objects, or delete %s to continue without them", c.bucketLocation(), err, saved, path)
	}
	return nil
}

func (c *coordinator) saveBucketLocation() {
	err := atomicfile.Write(filepath.Join(c.cfg.Dir, locationFile), []byte(c.bucketLocation()), 0o600)
	if err != nil {
		c.cfg.Log.Warn("cannot save the bucket's location", "error", err)
	}
}
