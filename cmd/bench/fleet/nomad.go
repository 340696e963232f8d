//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// comparison holds the submits per second of each round.
type comparison struct {
	Slipway []float64 `json:"slipway_submits_per_second"`
	Nomad   []float64 `json:"nomad_submits_per_second"`
}

// ratio returns the median of the rounds' ratios.
func (c *comparison) ratio() float64 {
	var ratios []float64
	for i := range c.Slipway {
		ratios = append(ratios, c.Slipway[i]/c.Nomad[i])
	}
	slices.Sort(ratios)
	return ratios[len(ratios)/2]
}

// compareNomad submits to three new coordinators and to three Nomad servers in alternating
// rounds. Neither has agents, so everything stays queued.
func compareNomad(ctx context.Context, o options) (_ *comparison, err error) {
	dir, err := os.MkdirTemp("", "slipway-bench-nomad-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := startCluster(ctx, o.binary, dir, 3)
	defer c.stop()
	if err != nil {
		return nil, err
	}
	tenants, err := createTenants(ctx, c, "service", o.base.Tenants)
	if err != nil {
		return nil, err
	}
	peer, err := startNomad(ctx, o.nomad, dir, c.http)
	defer peer.stop()
	if err != nil {
		return nil, err
	}
	servers := slices.Clone(peer.servers)
	for _, m := range c.members {
		servers = append(servers, m.process)
	}
	measure := func(rates *[]float64, submit func(ctx context.Context, i int) error) error {
		if err := settle(ctx, servers); err != nil {
			return err
		}
		n, began := max(o.base.Queued/4, writers), time.Now()
		err := concurrently(ctx, n, submit)
		*rates = append(*rates, float64(n)/time.Since(began).Seconds())
		return err
	}
	var result comparison
	for i := range 3 {
		fmt.Fprintf(os.Stderr, "%s  submitting beside Nomad, round %d of 3\n", time.Now().Format(time.TimeOnly), i+1)
		err := measure(&result.Slipway, func(ctx context.Context, i int) error { return tenants[i%len(tenants)].submit(ctx) })
		if err == nil {
			err = measure(&result.Nomad, peer.submit)
		}
		if err != nil {
			return nil, err
		}
	}
	return &result, nil
}

// settle waits until the servers together use less than a third of a core, so that the
// background work of one round does not slow the next.
func settle(ctx context.Context, servers []*process) error {
	const interval = 500 * time.Millisecond
	var before time.Duration
	return await(ctx, func() error {
		if err := retry.Sleep(ctx, interval); err != nil {
			return err
		}
		var total time.Duration
		for _, p := range servers {
			used, err := p.cpu()
			if err != nil {
				return err
			}
			total += used
		}
		used := total - before
		before = total
		if used > interval/3 {
			return errors.New("the servers are still busy with the last round")
		}
		return nil
	})
}

// nomad is three Nomad servers on loopback.
type nomad struct {
	servers []*process
	apis    []string // HOST:PORT
	http    *http.Client
}

// nomadConfig keeps a server from contacting anything but its peers. Consul's address is a
// reserved port, because its default could belong to a real one.
const nomadConfig = `name = %q
data_dir = %q
bind_addr = "127.0.0.1"
log_level = "WARN"
disable_update_check = true
disable_anonymous_signature = true
ports {
  http = %s
  rpc = %s
  serf = %s
}
advertise {
  http = "127.0.0.1"
  rpc = "127.0.0.1"
  serf = "127.0.0.1"
}
limits { http_max_conns_per_client = 0 }
consul {
  address = %q
  auto_advertise = false
  server_auto_join = false
  client_auto_join = false
}
server {
  enabled = true
  bootstrap_expect = 3
  server_join {
    retry_join = [%q]
    retry_interval = "1s"
  }
}
`

const nomadJob = `{"Job": {"ID": %q, "Type": "batch", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "test", "Tasks": [{
"Name": "test", "Driver": "docker", "Config": {"image": "golang:1", "args": ["go", "test", "./..."]},
"Resources": {"CPU": 1000, "MemoryMB": 1024}}]}]}}`

// startNomad returns servers that the caller must stop, also after an error.
func startNomad(ctx context.Context, binary, dir string, client *http.Client) (*nomad, error) {
	n := &nomad{http: client}
	addrs, err := freeport.Reserve(10)
	if err != nil {
		return n, err
	}
	port := func(i int) string {
		_, port, _ := net.SplitHostPort(addrs[i]) // freeport returns HOST:PORT
		return port
	}
	for i := range 3 {
		name := fmt.Sprint("nomad-", i)
		config := filepath.Join(dir, name+".hcl")
		text := fmt.Sprintf(nomadConfig, name, filepath.Join(dir, name), port(3*i), port(3*i+1), port(3*i+2), addrs[9], addrs[2])
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			return n, err
		}
		p := newProcess(binary, dir, name, "agent", "-config", config)
		n.servers, n.apis = append(n.servers, p), append(n.apis, addrs[3*i])
		if err := p.start(); err != nil {
			return n, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for i, p := range n.servers {
		if err := await(ctx, func() error { return n.submit(ctx, i) }); err != nil {
			return n, fmt.Errorf("a Nomad server is not ready: %w\n%s", err, p.logTail())
		}
	}
	return n, nil
}

func (n *nomad) stop() {
	for _, p := range n.servers {
		p.kill()
	}
}

// submit registers a new one-task batch job, through each server in turn.
func (n *nomad) submit(ctx context.Context, i int) error {
	job := strings.NewReader(fmt.Sprintf(nomadJob, id.New()))
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+n.apis[i%len(n.apis)]+"/v1/jobs", job)
	if err != nil {
		return err
	}
	req.Header.Set("Accept-Encoding", "identity") // as for Slipway
	res, err := n.http.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		err = errors.Join(err, fmt.Errorf("PUT %s: %s: %.200s", req.URL, res.Status, body))
	}
	return err
}
