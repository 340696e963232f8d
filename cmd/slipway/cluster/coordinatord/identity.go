package coordinatord

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/cluster/clusterid"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

const (
	recordTimeout = 30 * time.Second
	recordRetry   = 2 * time.Second
)

// clusterSecret returns the secret of this coordinator's cluster. A node that founds a cluster alone creates
// the secret, unless it has belonged to a cluster before. config is the configuration file, or empty.
func clusterSecret(ctx context.Context, f *Settings, config string, expect int, log *slog.Logger) (*pki.Secret, error) {
	host := clusterid.Host{Configured: f.ClusterID, Secret: f.SecretFile}
	secret, err := pki.OpenSecret(f.SecretFile)
	if err == nil {
		host.Found = secret.Authority.Cluster()
		return secret, host.Check()
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	text, _ := os.ReadFile(config) // Load has read it, if there is one
	host.Installed = strings.HasPrefix(string(text), clusterid.InstallerHeader)
	err = host.Check()
	if err != nil {
		return nil, err
	}
	if expect != 1 {
		return nil, ci.FieldErrorf(ci.Invalid, "secret_file",
			"there is no cluster secret in %s: create one with `slipway cluster init --secret FILE` and copy it to all nodes, or get it with --join and --token", f.SecretFile)
	}
	const waiting = "cannot check in the bucket whether this coordinator already has a cluster; trying again"
	err = withRecord(ctx, f, log, waiting, func(ctx context.Context, record clusterid.Record) (err error) {
		host.Learned, err = record.Load(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = host.Check()
	if err != nil {
		return nil, err
	}
	return pki.CreateSecret(f.SecretFile)
}

// checkPlace refuses a data directory that may be another cluster's, and returns its place. It needs the bucket
// only if the directory has moved and cluster_id is not set.
func checkPlace(ctx context.Context, f *Settings, cluster string, log *slog.Logger) (clusterid.Place, error) {
	place, err := clusterid.Here(f.DataDir, f.PublicURL)
	if err != nil || f.ClusterID != "" {
		return place, err
	}
	moved, err := place.Moved()
	if err != nil || !moved {
		return place, err
	}
	const waiting = "the data directory has come from another host or path, and the bucket cannot confirm its cluster; " +
		"trying again, or set cluster_id"
	var clusters []string
	err = withRecord(ctx, f, log, waiting, func(ctx context.Context, record clusterid.Record) (err error) {
		clusters, err = clusterid.In(ctx, record.Bucket, record.Prefix)
		return err
	})
	if err != nil {
		return place, err
	}
	return place, place.CheckMoved(cluster, clusters)
}

// learnCluster records the cluster of a configuration that would create another one if its secret were lost.
func learnCluster(ctx context.Context, f *Settings, cluster string, log *slog.Logger) {
	if f.ClusterID != "" || f.BootstrapExpect != 1 {
		return
	}
	const waiting = "cannot record this coordinator's cluster in the bucket; trying again"
	err := withRecord(ctx, f, log, waiting, func(ctx context.Context, record clusterid.Record) error {
		return record.Save(ctx, cluster)
	})
	if err != nil && ctx.Err() == nil {
		log.WarnContext(ctx, "cannot record this coordinator's cluster in the bucket; set cluster_id", "cluster", cluster, "error", err)
	}
}

// withRecord repeats use until it succeeds or ctx ends. It logs waiting for the first failure, and then rarely.
func withRecord(ctx context.Context, f *Settings, log *slog.Logger, waiting string, use func(context.Context, clusterid.Record) error) error {
	dir, err := filepath.Abs(f.DataDir)
	if err != nil {
		return err
	}
	cfg := f.Config()
	bucket, err := objectstore.Open(ctx, cfg.Bucket)
	if err != nil {
		return err
	}
	defer bucket.Close()
	record := clusterid.Record{Bucket: bucket, Prefix: strings.TrimPrefix(cfg.Prefix+"/", "/"), DataDir: dir}
	for try := 0; ; try++ {
		within, cancel := context.WithTimeout(ctx, recordTimeout)
		err := use(within, record)
		cancel()
		if err == nil {
			return nil
		}
		if try%30 == 0 && ctx.Err() == nil {
			log.WarnContext(ctx, waiting, "bucket", f.Store.Bucket, "error", err)
		}
		if !retry.Pause(ctx, recordRetry) {
			return ctx.Err()
		}
	}
}
