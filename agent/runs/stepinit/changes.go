package stepinit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Watches is a pool of inotify instances for log readers. Closing a used instance takes about 10
// ms, a large part of a short step, so a few are kept for the life of the process. The zero value
// is ready to use.
type Watches struct {
	mu   sync.Mutex
	idle []int
}

// maxIdleWatches limits the pooled instances. The default limit per user is 128.
const maxIdleWatches = 8

func (p *Watches) get() (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.idle); n > 0 {
		fd := p.idle[n-1]
		p.idle = p.idle[:n-1]
		return fd, nil
	}
	return unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
}

// put removes an instance's watch, discards its events and returns it to the pool.
func (p *Watches) put(fd, watch int) error {
	// EINVAL means that the watch was removed when its file was deleted.
	if _, err := unix.InotifyRmWatch(fd, uint32(watch)); err != nil && !errors.Is(err, unix.EINVAL) { //nolint:gosec // a watch's number is positive
		return errors.Join(err, unix.Close(fd))
	}
	drain(fd)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) < maxIdleWatches {
		p.idle = append(p.idle, fd)
		return nil
	}
	return unix.Close(fd)
}

// drain discards pending events, so that the next wait blocks until a new one.
func drain(inotify int) {
	var events [4096]byte
	for n, err := 1, error(nil); n > 0 && err == nil; {
		n, err = unix.Read(inotify, events[:])
	}
}

// Changes wakes a log reader when the log is written or the init exits. Both events arrive through
// one epoll instance, which the Go runtime can poll.
type Changes struct {
	pool    *Watches
	watch   *Watch // or nil
	poll    *os.File
	inotify int
	wd      int // inotify watch descriptor
}

// Changes watches the existing log in dir, and its init through w. If w is nil, it watches all
// writes in dir, including the exit record. It fails if the host's inotify limits are reached, and
// the caller should then poll.
func (p *Watches) Changes(w *Watch, dir string) (*Changes, error) {
	in, err := p.get()
	if err != nil {
		return nil, fmt.Errorf("cannot watch a log: %w", err)
	}
	path, events := LogPath(dir), uint32(unix.IN_MODIFY)
	if w == nil {
		path, events = dir, unix.IN_MODIFY|unix.IN_MOVED_TO
	}
	wd, err := unix.InotifyAddWatch(in, path, events)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot watch a log: %w", err), unix.Close(in))
	}
	ep, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot watch a log: %w", err), p.put(in, wd))
	}
	add := func(fd int) {
		err = errors.Join(err, unix.EpollCtl(ep, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}))
	}
	add(in)
	if w != nil {
		raw, rawErr := w.f.SyscallConn()
		if rawErr == nil {
			rawErr = raw.Control(func(fd uintptr) { add(int(fd)) })
		}
		err = errors.Join(err, rawErr)
	}
	if err := errors.Join(err, unix.SetNonblock(ep, true)); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot watch a log: %w", err), unix.Close(ep), p.put(in, wd))
	}
	return &Changes{pool: p, watch: w, poll: os.NewFile(uintptr(ep), "changes of a log"), inotify: in, wd: wd}, nil
}

// Close stops watching.
func (c *Changes) Close() error { return errors.Join(c.poll.Close(), c.pool.put(c.inotify, c.wd)) }

// Wait blocks until the log may have grown, the init has exited, or maxWait has passed. gone
// reports the init's exit, and is always false without a Watch.
func (c *Changes) Wait(ctx context.Context, maxWait time.Duration) (gone bool, err error) {
	if gone, err := c.checkGone(); gone || err != nil {
		return gone, err
	}
	if err := c.poll.SetReadDeadline(time.Now().Add(maxWait)); err != nil {
		return false, fmt.Errorf("cannot watch a log: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = c.poll.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	err = c.sleep()
	switch {
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case err != nil && !errors.Is(err, os.ErrDeadlineExceeded):
		return false, fmt.Errorf("cannot watch a log: %w", err)
	}
	drain(c.inotify)
	return c.checkGone()
}

func (c *Changes) checkGone() (gone bool, err error) {
	if c.watch == nil {
		return false, nil
	}
	return c.watch.checkGone()
}

// sleep waits for an event without consuming it.
func (c *Changes) sleep() error {
	raw, err := c.poll.SyscallConn()
	if err != nil {
		return err
	}
	var waitErr error
	err = raw.Read(func(fd uintptr) bool {
		var events [2]unix.EpollEvent
		n, err := unix.EpollWait(int(fd), events[:], 0)
		if err != nil && !errors.Is(err, unix.EINTR) {
			waitErr = err
		}
		return n > 0 || waitErr != nil
	})
	return errors.Join(err, waitErr)
}
