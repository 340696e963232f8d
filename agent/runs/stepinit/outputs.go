package stepinit

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// outputs are the stdout and stderr pipes from a command to its spool.
type outputs struct {
	read  [2]output
	write [2]*os.File
	pumps sync.WaitGroup
}

func newOutputs() (*outputs, error) {
	var o outputs
	for i := range o.read {
		var err error
		if o.read[i].pipe, o.write[i], err = os.Pipe(); err != nil {
			return nil, err
		}
	}
	return &o, nil
}

// closeWriters closes the init's write ends, so that the pipes reach EOF when the step's processes exit.
func (o *outputs) closeWriters() error { return errors.Join(o.write[0].Close(), o.write[1].Close()) }

// startPumps copies both pipes to the spool in the background.
func (o *outputs) startPumps(log *spool) {
	o.pumps.Go(func() { pump(&o.read[0], 0, log) })
	o.pumps.Go(func() { pump(&o.read[1], flagStderr, log) })
}

// A line without a newline, such as a prompt, is logged as a partial record after minPartialWait.
// The wait doubles with each part, up to maxPartialWait, so that a row of progress dots does not
// become one record per dot.
const (
	minPartialWait = 100 * time.Millisecond
	maxPartialWait = 10 * time.Second
)

// errPartialTimeout means that the rest of a line has not arrived in time.
var errPartialTimeout = errors.New("timed out waiting for the end of the line")

// output reads a pipe until EOF or the drain deadline. At that deadline it still returns the data
// buffered in the pipe, because a slow disk may have delayed the reader.
type output struct {
	pipe *os.File
	rest io.Reader // the buffered data, after the drain deadline

	mu       sync.Mutex
	drainBy  time.Time // zero until draining starts
	deadline time.Time // the pipe's deadline
}

// setPartialDeadline makes Read return errPartialTimeout if no data arrives before until. Zero
// disables that.
func (o *output) setPartialDeadline(until time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.drainBy.IsZero() && (until.IsZero() || o.drainBy.Before(until)) {
		until = o.drainBy
	}
	if !until.Equal(o.deadline) {
		o.deadline = until
		_ = o.pipe.SetReadDeadline(until) // fails only on a closed pipe, which Read reports
	}
}

// setDrainDeadline sets the time after which Read stops waiting for more data.
func (o *output) setDrainDeadline(end time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.drainBy, o.deadline = end, end
	_ = o.pipe.SetReadDeadline(end)
}

// drainExpired reports whether the drain deadline has passed.
func (o *output) drainExpired() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.drainBy.IsZero() && !time.Now().Before(o.drainBy)
}

func (o *output) Read(b []byte) (int, error) {
	if o.rest != nil {
		return o.rest.Read(b)
	}
	n, err := o.pipe.Read(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	buffered, err := o.buffered()
	if !o.drainExpired() {
		if buffered == 0 || err != nil {
			return 0, errPartialTimeout
		}
		o.setPartialDeadline(time.Time{}) // data is waiting: the init was slow, not the step
		return o.Read(b)
	}
	if err = errors.Join(err, o.pipe.SetReadDeadline(time.Time{})); err != nil {
		return 0, err
	}
	o.rest = io.LimitReader(o.pipe, int64(buffered))
	return o.rest.Read(b)
}

// buffered returns the number of unread bytes in the pipe.
func (o *output) buffered() (n int, err error) {
	raw, err := o.pipe.SyscallConn()
	if err != nil {
		return 0, err
	}
	ctlErr := raw.Control(func(fd uintptr) { n, err = unix.IoctlGetInt(int(fd), unix.TIOCINQ) })
	return n, errors.Join(err, ctlErr)
}

// drain waits until all output is in the spool. The step's processes have exited, so drainGrace
// matters only if another process holds a pipe open.
func (o *outputs) drain() {
	for i := range o.read {
		o.read[i].setDrainDeadline(time.Now().Add(drainGrace))
	}
	o.pumps.Wait()
	for i := range o.read {
		_ = o.read[i].pipe.Close() // it was only read
	}
}
