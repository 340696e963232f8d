package stepinit

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// leaseFile is in a step's directory, or in one that is mounted into its container.
const leaseFile = "lease"

// Lease limits how long a step may run while its agent has no contact with a coordinator. The agent
// renews it and the init enforces it, so the step also stops if the agent is killed or frozen.
type Lease struct {
	Deadline time.Duration // on the Boottime clock
	Grace    time.Duration // between SIGTERM at the deadline and SIGKILL
}

// WriteLease creates or renews the lease in dir. Renewal works on a full disk, because failing
// would stop the step.
func WriteLease(dir string, l Lease) error {
	// The init of a container runs as the image's user.
	err := writeShared(dir, leaseFile, l)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return overwrite(dir, leaseFile, l)
	}
	return err
}

// overwrite rewrites an existing file in place, which needs no disk space. The write is not atomic,
// but an init rereads its lease only at the deadline, long after the renewal.
func overwrite(dir, name string, v any) error {
	f, err := openRegular(filepath.Join(dir, name), os.O_WRONLY)
	if err != nil {
		return fmt.Errorf("cannot write %s in %s: %w", name, dir, err)
	}
	info, err := f.Stat()
	var b []byte
	if err == nil {
		b, err = json.Marshal(v)
	}
	if err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%-*s", info.Size(), b), 0)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("cannot write %s in %s: %w", name, dir, err)
	}
	return nil
}

// ReadLease returns the lease in dir; ok is false when there is none.
func ReadLease(dir string) (l Lease, ok bool, err error) {
	ok, err = readJSON(dir, leaseFile, &l)
	return l, ok, err
}

// Boottime is time since the host's boot, suspensions included; it is the same
// in a container.
func Boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("no CLOCK_BOOTTIME: " + err.Error()) // available since Linux 2.6.39
	}
	return time.Duration(ts.Nano())
}

// bootTimer is a timer on CLOCK_BOOTTIME. If it expires while the host is suspended, it fires on
// resume. Go's timers do not count suspended time.
type bootTimer struct{ f *os.File }

func newBootTimer() (bootTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return bootTimer{}, fmt.Errorf("cannot create a timer for the lease: %w", err)
	}
	return bootTimer{os.NewFile(uintptr(fd), "alarm")}, nil
}

// sleepUntil blocks until Boottime reaches at.
func (a bootTimer) sleepUntil(at time.Duration) error {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(at), 1))} // 0 would disarm the timer
	raw, err := a.f.SyscallConn()
	if err != nil {
		return err
	}
	var setErr error
	if err := raw.Control(func(fd uintptr) {
		setErr = unix.TimerfdSettime(int(fd), unix.TFD_TIMER_ABSTIME, &spec, nil)
	}); err != nil {
		return err
	}
	if setErr != nil {
		return setErr
	}
	_, err = a.f.Read(make([]byte, 8))
	return err
}

// errLeaseExpired means that the lease expired before the command could start.
var errLeaseExpired = errors.New("its lease expired")

// watchLease monitors the lease in dir. When it expires, k.fence receives the remaining grace
// period once. An unreadable lease counts as not renewed.
func (k *runner) watchLease(dir string) error {
	l, ok, err := ReadLease(dir)
	if err != nil || !ok {
		return fmt.Errorf("cannot run a step without a valid lease (lease present: %t): %w", ok, err)
	}
	if l.Deadline <= Boottime() {
		return errLeaseExpired
	}
	timer, err := newBootTimer()
	if err != nil {
		return err
	}
	k.fence = make(chan time.Duration, 1)
	var task sync.WaitGroup // never awaited; it ends with the process
	task.Go(func() {
		for left := l.Deadline - Boottime(); left > 0; left = l.Deadline - Boottime() {
			if err := timer.sleepUntil(l.Deadline); err != nil {
				k.logError(fmt.Errorf("cannot set a timer for the lease, so it expires now: %w", err))
				break
			}
			if next, ok, err := ReadLease(dir); err == nil && ok {
				l = next
			} else {
				k.logError(err)
			}
		}
		// The host may have been suspended during the grace period too.
		k.fence <- max(0, min(l.Grace, l.Deadline+l.Grace-Boottime()))
	})
	return nil
}
