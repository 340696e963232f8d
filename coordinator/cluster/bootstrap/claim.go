package bootstrap

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// storeRetry is the pause between checks of an unavailable bucket.
	storeRetry  = 10 * time.Second
	storeWithin = 30 * time.Second
	maxClaim    = 64 << 10
)

// claim is <cluster id>/cluster.json: the mark that a cluster leaves in its
// bucket. It is put once, whoever tries.
type claim struct {
	Cluster string    `json:"cluster"`
	Nodes   []string  `json:"nodes"` // that made it
	MadeAt  time.Time `json:"made_at"`
}

// Marker records in the bucket which cluster owns it, so that two clusters never share one.
type Marker struct {
	Bucket  objectstore.Bucket
	Key     string // of cluster.json
	Root    string // s3://bucket/prefix/<cluster id>, for messages
	Cluster string
	Log     *slog.Logger
}

// Claim marks the bucket for a cluster that the nodes are about to create. It returns
// ci.Conflict when other nodes have already created it.
func (c Marker) Claim(ctx context.Context, nodes []string) error {
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	have, err := c.mark(ctx, nodes)
	switch {
	case err != nil:
		return ci.Errorf(ci.Unavailable, "cannot create the cluster without its bucket: %w", err)
	case have.Cluster != c.Cluster || !slices.Equal(have.Nodes, nodes):
		return ci.Errorf(ci.Conflict,
			"cannot create the cluster: %s/cluster.json says that the nodes %s created it on %s, and none of them was found without state; start this node with the seeds of that cluster and bootstrap_expect: 0, or, if all of its data directories are lost, remove the object and restore a snapshot",
			c.Root, strings.Join(have.Nodes, ", "), have.MadeAt.Format(time.DateTime))
	}
	return nil
}

// mark puts the mark where there is none, and returns the one that is there.
func (c Marker) mark(ctx context.Context, nodes []string) (claim, error) {
	return claim{Cluster: c.Cluster, Nodes: nodes, MadeAt: time.Now().UTC().Truncate(time.Second)}.leave(ctx, c.Bucket, c.Key)
}

// leave looks before it puts, and after: a store that takes a second mark all the same, as
// Garage does, would forget the first.
func (mine claim) leave(ctx context.Context, b objectstore.Bucket, key string) (claim, error) {
	have, err := readClaim(ctx, b, key)
	if kind := ci.KindOf(err); kind != ci.NotFound && kind != ci.Forbidden { // which AWS says to who may not list
		return have, err
	}
	data, err := json.Marshal(mine)
	if err != nil {
		return claim{}, err
	}
	_, err = b.Put(ctx, key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{IfNoneMatch: true})
	if err != nil && ci.KindOf(err) != ci.Conflict {
		return claim{}, err
	}
	return readClaim(ctx, b, key)
}

func readClaim(ctx context.Context, b objectstore.Bucket, key string) (claim, error) {
	r, err := b.Get(ctx, key, 0, maxClaim)
	if err != nil {
		return claim{}, err
	}
	defer func() { _ = r.Close() }()
	var have claim
	data, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(data, &have)
	}
	if err != nil {
		return claim{}, ci.Errorf(ci.Invalid, "cannot read %s: %w", key, err)
	}
	return have, nil
}

// Check compares the bucket's mark with this cluster. It retries while the bucket is
// unavailable, because a cluster keeps working without it.
func (c Marker) Check(ctx context.Context, nodes func() []string) error {
	for {
		within, cancel := context.WithTimeout(ctx, storeWithin)
		have, err := c.mark(within, nodes())
		cancel()
		switch {
		case err == nil && have.Cluster != c.Cluster:
			return ci.Errorf(ci.Conflict, "%s holds the data of cluster %s, and this is cluster %s: name another bucket or prefix", c.Root, have.Cluster, c.Cluster)
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return nil
		}
		c.Log.WarnContext(ctx, "cannot check which cluster owns the bucket; trying again", "bucket", c.Root, "error", err)
		if !retry.Pause(ctx, storeRetry) {
			return nil
		}
	}
}
