package clusterid

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// Marker is the object that a cluster keeps below its ID.
	Marker = "/cluster.json"
	// maxListings bounds the search for other clusters in a bucket with unrelated objects.
	maxListings = 100
)

// In returns the clusters that have a marker directly below prefix.
func In(ctx context.Context, bucket objectstore.Bucket, prefix string) (clusters []string, err error) {
	after := ""
	for range maxListings {
		objects, err := bucket.List(ctx, prefix+"0", after) // every ID begins with 0
		if err != nil || len(objects) == 0 {
			return clusters, err
		}
		first, _, isDirectory := strings.Cut(strings.TrimPrefix(objects[0].Key, prefix), "/")
		if !isDirectory {
			after = objects[0].Key
			continue
		}
		after = prefix + first + "0" // the byte after the slash skips the directory
		if !id.Valid(first) {
			continue
		}
		_, err = bucket.Stat(ctx, prefix+first+Marker)
		if err == nil {
			clusters = append(clusters, first)
		} else if ci.KindOf(err) != ci.NotFound {
			return nil, err
		}
	}
	return clusters, nil
}

// Record is the object in which a configuration without cluster_id learns its cluster. It is in the bucket
// because the data directory may be lost, and a service cannot write its own configuration. It is named after
// the data directory alone, because a container's host name and addresses change when it is recreated.
type Record struct {
	Bucket  objectstore.Bucket
	Prefix  string // of all keys; empty, or with a trailing slash
	DataDir string // absolute
}

func (r Record) key(cluster string) string {
	return fmt.Sprintf("%s%s/founders/%x", r.Prefix, cluster, sha256.Sum256([]byte(r.DataDir)))
}

// Save records that the data directory belongs to a cluster.
func (r Record) Save(ctx context.Context, cluster string) error {
	_, err := r.Bucket.Stat(ctx, r.key(cluster))
	if err == nil {
		return nil
	}
	_, err = r.Bucket.Put(ctx, r.key(cluster), strings.NewReader(r.DataDir), int64(len(r.DataDir)), objectstore.PutOptions{})
	return err
}

// Load returns the existing cluster that the data directory has belonged to, or "".
func (r Record) Load(ctx context.Context) (string, error) {
	clusters, err := In(ctx, r.Bucket, r.Prefix)
	if err != nil {
		return "", err
	}
	for _, cluster := range clusters {
		_, err := r.Bucket.Stat(ctx, r.key(cluster))
		if err == nil {
			return cluster, nil
		}
		if ci.KindOf(err) != ci.NotFound {
			return "", err
		}
	}
	return "", nil
}
