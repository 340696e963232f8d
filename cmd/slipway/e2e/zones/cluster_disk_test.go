//go:build e2e

package zones

import (
	"context"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/slipway-ci/slipway/shared/base/needs"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// disk is a file system that gives what lies in another folder, until its fsync fails.
type disk struct {
	*fs.LoopbackNode
	broken *atomic.Int64 // how many have failed; below zero while it is whole
	delay  *atomic.Int64 // of each fsync, in nanoseconds
}

// WrapChild implements fs.NodeWrapChilder.
func (d *disk) WrapChild(_ context.Context, ops fs.InodeEmbedder) fs.InodeEmbedder {
	if n, ok := ops.(*fs.LoopbackNode); ok {
		return &disk{LoopbackNode: n, broken: d.broken, delay: d.delay}
	}
	return ops
}

// Fsync implements fs.NodeFsyncer.
func (d *disk) Fsync(ctx context.Context, f fs.FileHandle, flags uint32) syscall.Errno {
	<-time.After(time.Duration(d.delay.Load()))
	if d.broken.Load() >= 0 {
		d.broken.Add(1)
		return syscall.EIO
	}
	if file, ok := f.(fs.FileFsyncer); ok {
		return file.Fsync(ctx, flags)
	}
	return 0
}

// mountDisk puts a disk in front of a folder.
func mountDisk(t testing.TB, dir string) (d *disk, unmount func()) {
	t.Helper()
	real := dir + ".disk"
	if err := os.Rename(dir, real); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	root := &fs.LoopbackRoot{Path: real}
	d = &disk{LoopbackNode: &fs.LoopbackNode{RootData: root}, broken: &atomic.Int64{}, delay: &atomic.Int64{}}
	d.broken.Store(-1)
	root.RootNode = d
	keep := time.Second
	server, err := fs.Mount(dir, d, &fs.Options{
		AttrTimeout: &keep, EntryTimeout: &keep,
		MountOptions: fuse.MountOptions{DirectMountStrict: true, FsName: "failing", Name: "loopback"},
	})
	if err != nil {
		t.Fatalf("cannot mount a disk that fails: %v", err)
	}
	return d, func() {
		if err := server.Unmount(); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(real, dir); err != nil {
			t.Fatal(err)
		}
	}
}

// TestE2EZonesDiskFails lets the leader's disk fail while clients submit: it stops with
// an error, the others go on, and nothing that was acknowledged is lost.
//
//test:once
func TestE2EZonesDiskFails(t *testing.T) {
	needs.Root(t)
	needs.Device(t, "/dev/fuse").Close()
	w := visit(t)
	long := w.long(t)
	c, leave := w.gather(t)
	m := w.coordinators[1]
	m.signal(t, syscall.SIGTERM)
	m.ended(t)
	disk, unmount := mountDisk(t, w.home+"/"+m.host.name)
	m.start(t)
	m.ready(t, m)
	until(t, m.host.name+" leads", func() bool {
		w.voting(t)
		if now, _ := w.leads(t); now == m {
			return true
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, _ = m.status.TransferLeader(ctx, &pb.TransferLeaderRequest{Node: m.Node}) // it is looked at
		return false
	})
	c.backSince(t, time.Now())
	begun := time.Now()
	disk.broken.Store(0)
	code := m.ended(t)
	t.Logf("%s ended with %d %s after its disk began to fail (%d times); writes were back after %s",
		m.host.name, code, time.Since(begun).Round(time.Millisecond), disk.broken.Load(), c.backSince(t, begun).Round(time.Millisecond))
	if code == 0 {
		t.Error("a coordinator whose disk fails ends with 0")
	}
	unmount()
	m.start(t)
	m.ready(t, m)
	w.voting(t)
	leave()
	c.judge(t)
	long.passes(t)
}
