//go:build e2e

package zones

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const slowFsync = 400 * time.Millisecond

var slowDiskSignals = signals{"its disk is slow", allReady, "slipway_raft_fsync_latency_seconds >= 0.4", []string{"MemberDiskSlow"}}

// slowDisk delays each fsync of the last coordinator under a leader, while clients write. The repair
// restarts nothing, and checks that no acknowledged write is lost.
func (f *watchedFleet) slowDisk(t *testing.T, leader *coordinator) (repair func()) {
	needs.Device(t, "/dev/fuse").Close()
	slow := f.coordinators[2]
	whileStopped := func(change func()) {
		slow.signal(t, syscall.SIGTERM)
		slow.ended(t)
		change()
		slow.start(t)
		slow.ready(t, slow)
	}
	var d *disk
	var unmount func()
	whileStopped(func() { d, unmount = mountDisk(t, f.home+"/wcc/raft") })
	t.Cleanup(func() { whileStopped(unmount) })
	f.makeLeader(t, leader)

	clients, leave := f.gather(t)
	d.delay.Store(int64(slowFsync))
	f.awaitSlowMember(t, slow, leader)
	clients.backSince(t, time.Now())
	return func() {
		d.delay.Store(0)
		leave()
		clients.judge(t)
	}
}

func (w *world) makeLeader(t *testing.T, c *coordinator) {
	t.Helper()
	w.voting(t)
	until(t, c.host.name+" leads", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		res, err := c.status.TransferLeader(ctx, &pb.TransferLeaderRequest{Node: c.Node})
		return err == nil && res.GetLeader() == c.Node
	})
}

// awaitSlowMember waits until the command's output, the metrics and the alert name this member and no other.
func (f *watchedFleet) awaitSlowMember(t *testing.T, slow, leader *coordinator) {
	t.Helper()
	commit := "-"
	if slow == leader {
		commit = `\d{3,}\.\dms`
	}
	row := regexp.MustCompile(`(?m)^coordinator +` + slow.Node + ` +\S+s +\d{3,}\.\dms +` + commit + `$`)
	var status string
	testkit.Within(t, patience, "the status names the slow member", func() bool {
		status = f.must(t, "cluster", "status")
		named := strings.Contains(status, "warning: member "+slow.Node+": its disk is slow")
		return named && strings.Count(status, "warning:") == 1 && row.MatchString(status)
	}, func() any { return status })
	t.Log(status)
	for _, series := range []string{slowDiskSignals.metric, `ALERTS{alertname="SlipwayMemberDiskSlow"}`} {
		until(t, fmt.Sprintf("only the slow member has %s", series), func() bool {
			samples, _ := f.query(series) // an error has no result
			return len(samples) == 1 && samples[0].Metric["instance"] == slow.host.addr+":7073"
		})
	}
}
