package installer

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/cluster/clusterid"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	bucketTimeout = time.Minute
	// instanceRole is the AWS SDK's name for credentials from the instance metadata service.
	instanceRole = "EC2RoleProvider"
)

// openBucket opens the bucket, and adds to the settings what the service could not find by itself:
// the region and keys from the caller's environment or profile.
func (in *installation) openBucket(ctx context.Context) (*objectstore.S3, error) {
	store := &in.settings.Store
	in.progress("checking the bucket %s", in.bucketURL())
	if err := in.useNetwork(); err != nil {
		return nil, err
	}
	bucket, err := objectstore.Open(ctx, in.settings.Config().Bucket)
	if err != nil {
		return nil, err
	}
	if in.installed != nil {
		return bucket, nil // its file is not rewritten
	}
	store.Region = bucket.Region()
	if store.AccessKey != "" {
		return bucket, nil
	}
	found, err := bucket.ServiceConfig().Credentials.Retrieve(ctx)
	switch {
	case err != nil:
		return nil, ci.Errorf(ci.Invalid, "there are no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (in a root shell, because sudo drops them), or use an AWS profile or an instance role: %w", err)
	case found.Source == instanceRole:
	case found.SessionToken != "" || found.CanExpire:
		return nil, ci.Errorf(ci.Invalid, "the credentials for the bucket are temporary (%s), so the coordinator would lose access: use an instance role or a long-lived access key", found.Source)
	default:
		store.AccessKey = found.AccessKeyID
		store.SecretKey = found.SecretAccessKey
	}
	return bucket, nil
}

// prefix returns the beginning of all keys, which is empty or ends in a slash.
func (in *installation) prefix() string {
	return strings.TrimPrefix(strings.Trim(in.settings.Store.Prefix, "/")+"/", "/")
}

func (in *installation) bucketURL() string {
	return strings.TrimSuffix("s3://"+in.settings.Store.Bucket+"/"+in.prefix(), "/")
}

// checkFirstBucket verifies that the bucket is usable and belongs to no other cluster.
func (in *installation) checkFirstBucket(ctx context.Context, bucket objectstore.Bucket) error {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	_, err := bucket.List(ctx, in.prefix(), "") // unlike a HEAD request, a listing says what is wrong
	if err != nil {
		return err
	}
	clusters, err := clusterid.In(ctx, bucket, in.prefix())
	if err != nil {
		return err
	}
	own := ""
	if in.secret != nil {
		own = in.secret.Authority.Cluster()
	}
	// A coordinator writes its CA certificate when it starts.
	hasState := own != "" && exists(in.dataFile("ca.pem"))
	err = checkOwner(in.bucketURL(), clusters, own, hasState)
	if err != nil {
		return err
	}
	endpoint, _ := url.Parse(in.settings.Store.Endpoint) // Open has parsed it
	if isLoopback(endpoint.Hostname()) && !isLoopback(hostOf(in.settings.NodeListen)) {
		in.warnings = append(in.warnings, "the bucket's endpoint is a loopback address, so other hosts cannot use it")
	}
	return checkAccess(ctx, bucket, in.prefix())
}

// checkOwner decides whether a host may start its cluster in a bucket that holds clusters.
// own is the cluster of the secret that the host already has, or empty.
func checkOwner(bucket string, clusters []string, own string, hasState bool) error {
	for _, cluster := range clusters {
		if cluster == own && hasState {
			return nil
		}
		if cluster == own {
			return ci.Errorf(ci.Conflict, "cluster %s already exists in %s: join it with --join, or, to restore it from a snapshot, first delete %[2]s/%[1]s%[3]s", own, bucket, clusterid.Marker)
		}
	}
	if hasState {
		return ci.Errorf(ci.Conflict, "this host has the data of cluster %s, which is not in %s: pass that cluster's bucket, or delete the data directory", own, bucket)
	}
	if len(clusters) > 0 {
		return ci.Errorf(ci.Conflict, "%s belongs to cluster %s: join that cluster with --join, or use another bucket or a prefix, as in --bucket %[1]s/NAME", bucket, clusters[0])
	}
	return nil
}

// checkJoinedBucket verifies that this host reaches the very bucket that the cluster uses.
func (in *installation) checkJoinedBucket(ctx context.Context, bucket objectstore.Bucket, cluster string) error {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	_, err := bucket.Stat(ctx, in.prefix()+cluster+clusterid.Marker)
	if ci.KindOf(err) == ci.NotFound {
		return ci.Errorf(ci.Conflict, "seen from this host, %s does not hold cluster %s: store.endpoint %q must lead to the same server on every host",
			in.bucketURL(), cluster, in.settings.Store.Endpoint)
	}
	if err != nil {
		return err
	}
	return checkAccess(ctx, bucket, in.prefix()+cluster+"/")
}

// checkAccess writes, reads and deletes a test object.
func checkAccess(ctx context.Context, bucket objectstore.Bucket, prefix string) error {
	text := id.New()
	key := prefix + "install-check-" + text
	_, err := bucket.Put(ctx, key, strings.NewReader(text), int64(len(text)), objectstore.PutOptions{})
	if ci.KindOf(err) == ci.Forbidden {
		return fmt.Errorf("the bucket is read-only for these credentials: %w", err)
	}
	if err != nil {
		return err
	}
	got, readErr := read(ctx, bucket, key, len(text))
	err = bucket.Delete(ctx, key)
	if readErr != nil {
		return readErr
	}
	if got != text {
		return ci.Errorf(ci.Invalid, "the server did not return the test object %s: check that the endpoint is an S3 API, not its web console", key)
	}
	return err
}

func read(ctx context.Context, bucket objectstore.Bucket, key string, size int) (string, error) {
	body, err := bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return "", err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, int64(size)+1))
	return string(data), err
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // Validate reports a malformed address
	return host
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
