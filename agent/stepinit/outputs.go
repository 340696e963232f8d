package stepinit

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// outputs are the pipes from a command to its spool: standard output, and error.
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

// given lets go of the ends that the command has by now.
func (o *outputs) given() error { return errors.Join(o.write[0].Close(), o.write[1].Close()) }

// keep writes what comes into the spool.
func (o *outputs) keep(log *spool) {
	o.pumps.Go(func() { pump(&o.read[0], 0, log) })
	o.pumps.Go(func() { pump(&o.read[1], flagStderr, log) })
}

// quiet is how long the end of a line is waited for before what there is of it is logged: a
// prompt has none. It doubles with each part, up to mostQuiet: a row of dots is not to become
// as many parts.
const (
	quiet     = 100 * time.Millisecond
	mostQuiet = 10 * time.Second
)

// errQuiet says that the rest of a line does not come yet.
var errQuiet = errors.New("the log record was only partly written")

// output reads a pipe to its end, or until its time is up, and then what lies in it at
// that moment: a disk may have held up the reader for longer than that.
type output struct {
	pipe *os.File
	rest io.Reader // once the time is up

	mu  sync.Mutex
	end time.Time // when its time is up; zero: it has all the time
	set time.Time // the pipe's deadline
}

// wait has the next Read return errQuiet from a moment on; zero: never.
func (o *output) wait(until time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.end.IsZero() && (until.IsZero() || o.end.Before(until)) {
		until = o.end
	}
	if !until.Equal(o.set) {
		o.set = until
		_ = o.pipe.SetReadDeadline(until) // it fails on a closed pipe alone, as the Read will
	}
}

// last gives the output until a moment.
func (o *output) last(end time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.end, o.set = end, end
	_ = o.pipe.SetReadDeadline(end)
}

// over reports whether the time is up.
func (o *output) over() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.end.IsZero() && !time.Now().Before(o.end)
}

func (o *output) Read(b []byte) (int, error) {
	if o.rest != nil {
		return o.rest.Read(b)
	}
	n, err := o.pipe.Read(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	waiting, err := o.waiting()
	if !o.over() {
		if waiting == 0 || err != nil {
			return 0, errQuiet
		}
		o.wait(time.Time{}) // it was this process that did nothing
		return o.Read(b)
	}
	if err = errors.Join(err, o.pipe.SetReadDeadline(time.Time{})); err != nil {
		return 0, err
	}
	o.rest = io.LimitReader(o.pipe, int64(waiting))
	return o.rest.Read(b)
}

// waiting is how many bytes lie in the pipe.
func (o *output) waiting() (n int, err error) {
	raw, err := o.pipe.SyscallConn()
	if err != nil {
		return 0, err
	}
	ctlErr := raw.Control(func(fd uintptr) { n, err = unix.IoctlGetInt(int(fd), unix.TIOCINQ) })
	return n, errors.Join(err, ctlErr)
}

// drain returns once all is in the spool. The tree is gone by now, so that the
// bound only matters where a stranger holds a pipe.
func (o *outputs) drain() {
	for i := range o.read {
		o.read[i].last(time.Now().Add(drainGrace))
	}
	o.pumps.Wait()
	for i := range o.read {
		_ = o.read[i].pipe.Close() // it was only read
	}
}
