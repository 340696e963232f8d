//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"
)

// cluster is an S3 server and one or three coordinators with default settings, on loopback.
type cluster struct {
	secret  *pki.Secret
	store   *process
	members []*member
	http    *http.Client
	token   string // of the administrator
}

type member struct {
	*process
	api, node, gossip, debug string // HOST:PORT
}

// startCluster returns a cluster that the caller must stop, also after an error.
func startCluster(ctx context.Context, binary, dir string, coordinators int, env ...string) (*cluster, error) {
	c := &cluster{http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 2 * writers}}}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return c, err
	}
	addrs, err := freeport.Reserve(13)
	if err != nil {
		return c, err
	}
	secret := filepath.Join(dir, "secret")
	if c.secret, err = pki.CreateSecret(secret); err != nil {
		return c, err
	}
	c.store = newProcess(binary, dir, "s3", "s3dev", "--data", filepath.Join(dir, "s3"), "--listen", addrs[12], "--bucket", "bench")
	if err := c.store.start(); err != nil {
		return c, err
	}
	var seeds []string
	for i := range coordinators {
		a := addrs[4*i:]
		c.members = append(c.members, &member{api: a[0], node: a[1], gossip: a[2], debug: a[3]})
		seeds = append(seeds, a[2])
	}
	for i, m := range c.members {
		name := fmt.Sprint("coordinator-", i)
		config := filepath.Join(dir, name+".yaml")
		m.process = newProcess(binary, dir, name, "coordinator", "--config", config)
		m.env = env
		text := fmt.Sprintf("data_dir: %q\nsecret_file: %q\nzone: zone-%d\n", filepath.Join(dir, name), secret, i) +
			fmt.Sprintf("bootstrap_expect: %d\nseeds: [%s]\n", coordinators, strings.Join(seeds, ", ")) +
			fmt.Sprintf("listen: %s\nnode_listen: %s\ngossip_listen: %s\ndebug_listen: %s\n", m.api, m.node, m.gossip, m.debug) +
			fmt.Sprintf("store: { endpoint: \"http://%s\", region: us-east-1, bucket: bench, path_style: true }\n", addrs[12])
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			return c, err
		}
	}
	if err := c.start(ctx); err != nil {
		return c, err
	}
	return c, await(ctx, func() error {
		token, err := os.ReadFile(filepath.Join(dir, "coordinator-0", "token"))
		if err != nil {
			return err
		}
		c.token = strings.TrimSpace(string(token))
		_, _, err = c.leader(ctx)
		return err
	})
}

// start starts the coordinators and waits until each has loaded its state and knows a leader.
func (c *cluster) start(ctx context.Context) error {
	for _, m := range c.members {
		if err := m.start(); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		if err := await(ctx, func() error { _, err := c.get(ctx, m.api, "/readyz"); return err }); err != nil {
			return fmt.Errorf("a coordinator is not ready: %w\n%s", err, m.logTail())
		}
	}
	return nil
}

func (c *cluster) killMembers() {
	for _, m := range c.members {
		m.kill()
	}
}

func (c *cluster) stop() {
	c.killMembers()
	c.store.kill()
	c.http.CloseIdleConnections()
}

// service returns an API client of one member.
func service[T any](c *cluster, m *member, token string, create func(connect.HTTPClient, string, ...connect.ClientOption) T) T {
	bearer := bearerClient{c.http, "Bearer " + token}
	return create(bearer, "http://"+m.api, connect.WithInterceptors(wire.ClientErrors()), connect.WithAcceptCompression("gzip", nil, nil))
}

type bearerClient struct {
	client *http.Client
	header string
}

func (b bearerClient) Do(req *http.Request) (*http.Response, error) {
	req.Header.Set("Authorization", b.header)
	return b.client.Do(req)
}

// leader returns the leader and its term, or an error unless all members vote.
func (c *cluster) leader(ctx context.Context) (*member, uint64, error) {
	status, err := service(c, c.members[0], c.token, slipwayv1connect.NewClusterServiceClient).GetCluster(ctx, &pb.GetClusterRequest{})
	if err != nil {
		return nil, 0, err
	}
	for _, reported := range status.GetMembers() {
		for _, m := range c.members {
			if reported.GetLeader() && reported.GetAddress() == m.node && int(status.GetTolerates()) == len(c.members)/2 {
				return m, status.GetTerm(), nil
			}
		}
	}
	return nil, 0, fmt.Errorf("the cluster has no leader, or a member does not vote: %s", strings.Join(status.GetWarnings(), "; "))
}

// snapshot downloads a backup and returns its size in bytes.
func (c *cluster) snapshot(ctx context.Context, from *member) (int64, error) {
	stream, err := service(c, from, c.token, slipwayv1connect.NewClusterServiceClient).SaveSnapshot(ctx, &pb.SaveSnapshotRequest{})
	if err != nil {
		return 0, err
	}
	defer func() { _ = stream.Close() }()
	var n int64
	for stream.Receive() {
		n += int64(len(stream.Msg().GetData()))
	}
	return n, stream.Err()
}

// cpu returns the CPU time that the coordinators have used together.
func (c *cluster) cpu() (total time.Duration, err error) {
	for _, m := range c.members {
		used, err := m.cpu()
		if err != nil {
			return 0, err
		}
		total += used
	}
	return total, nil
}

// liveHeap forces a garbage collection on a member and returns the bytes that remain.
func (c *cluster) liveHeap(ctx context.Context, m *member) (int64, error) {
	var text []byte
	for range 2 { // a sync.Pool keeps its objects through one collection
		var err error
		if text, err = c.get(ctx, m.debug, "/debug/pprof/heap?gc=1&debug=1"); err != nil {
			return 0, err
		}
	}
	return numberAfter(string(text), "# HeapAlloc =")
}

func (c *cluster) get(ctx context.Context, addr, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		err = errors.Join(err, fmt.Errorf("GET %s: %s: %.200s", req.URL, res.Status, body))
	}
	return body, err
}
