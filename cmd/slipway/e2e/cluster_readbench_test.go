//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// BenchmarkFollower compares 64 plain HTTP clients of a follower with those of 0.6.0, whose reads did not catch up.
// The goals are a read-ratio of 0.7 and a submit-ratio of 1. Run it with -benchtime=1x.
func BenchmarkFollower(b *testing.B) {
	const rounds = 5
	released := newCouncil(b)
	released.bin = needs.Cached(b, "release-be6f643/slipway-optimized", "make bench-api")
	clients := [][]*plainClient{released.followerClients(), councilOn(b, released.store).followerClients()}
	submit := func(c *plainClient) (plainResponse, error) {
		return c.call("RunService/SubmitRun", plainRequest{"workflow_yaml": queuedSteps, "idempotency_key": id.New()})
	}
	runs := map[*plainClient]string{}
	for _, c := range slices.Concat(clients...) {
		res, err := submit(c)
		if err == nil { // a read of a queued run asks the leader why it waits, which would hide the cost of catching up
			_, err = c.call("RunService/CancelRun", plainRequest{"run": res.Run.ID})
		}
		if err != nil {
			b.Fatal(err)
		}
		runs[c] = res.Run.ID
	}
	read := func(c *plainClient) (plainResponse, error) {
		return c.call("RunService/GetRun", plainRequest{"run": runs[c]})
	}
	compare := func(name string, calls int, call func(*plainClient) (plainResponse, error)) {
		var spent [2]time.Duration
		for round := range 2 * rounds {
			side := (round + 1) / 2 % 2 // each goes first in turn
			var group errgroup.Group
			began := time.Now()
			for _, c := range clients[side] {
				group.Go(func() (err error) {
					for i := 0; i < calls && err == nil; i++ {
						_, err = call(c)
					}
					return err
				})
			}
			if err := group.Wait(); err != nil {
				b.Fatal(err)
			}
			spent[side] += time.Since(began)
		}
		b.ReportMetric(float64(rounds*calls*benchClients)/spent[1].Seconds(), name+"s/s")
		b.ReportMetric(spent[0].Seconds()/spent[1].Seconds(), name+"-ratio")
	}
	compare("read", 200, read)
	compare("submit", 20, submit)
}

const benchClients = 64

// followerClients starts three coordinators, and returns clients of one that does not lead. Each has its own
// token, or the rate limit of a token would be measured.
func (c *council) followerClients() (clients []*plainClient) {
	c.raftMultiplier = 5
	c.foundThree()
	_, leader := c.agreed(c.seats, 3, 3)
	c.must(leader.URL, "tenant", "quota", "default", "--max-queued", "100000")
	follower := c.seats[(slices.Index(c.seats, leader)+1)%len(c.seats)]
	transport := &http.Transport{MaxIdleConnsPerHost: benchClients}
	c.t.Cleanup(transport.CloseIdleConnections)
	for i := range benchClients {
		token := c.must(follower.URL, "token", "create", "--user", fmt.Sprint("client", i), "--quiet")
		clients = append(clients, &plainClient{url: follower.URL, token: strings.TrimSpace(token), http: &http.Client{Transport: transport}})
	}
	return clients
}
