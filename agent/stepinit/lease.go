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

// leaseFile lies in a step's folder, or in a folder that a container sees.
const leaseFile = "lease"

// Lease is until when a step may run without its agent hearing a coordinator.
// Whoever keeps it is the agent; the init ends the step when it is not renewed,
// for whatever reason: the agent may be cut off, killed or stopped in its tracks.
type Lease struct {
	Deadline time.Duration // of Boottime
	Grace    time.Duration // between SIGTERM at the deadline and SIGKILL
}

// WriteLease gives or renews the lease of the step whose lease lies in dir. A full disk
// does not keep it from being renewed: that would end the step.
func WriteLease(dir string, l Lease) error {
	// The init of a container runs as the image's user.
	err := writeShared(dir, leaseFile, l)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return overwrite(dir, leaseFile, l)
	}
	return err
}

// overwrite writes into the file that is there, which takes no room. Its reader may see
// half of it: an init looks at its lease only at the end, long after it was renewed.
func overwrite(dir, name string, v any) error {
	f, err := openPlain(filepath.Join(dir, name), os.O_WRONLY)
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

// LeasePath is where the lease in dir lies.
func LeasePath(dir string) string { return filepath.Join(dir, leaseFile) }

// Boottime is time since the host's boot, suspensions included; it is the same
// in a container.
func Boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("no CLOCK_BOOTTIME: " + err.Error()) // every Linux of this century has it
	}
	return time.Duration(ts.Nano())
}

// alarm is a timer of the clock that goes on while the host is suspended: it
// rings at the moment of waking, where Go's own timers would first wait on.
type alarm struct{ f *os.File }

func newAlarm() (alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return alarm{}, fmt.Errorf("cannot create a timer for the lease: %w", err)
	}
	return alarm{os.NewFile(uintptr(fd), "alarm")}, nil
}

// until returns at the time given, or soon when that is past.
func (a alarm) until(at time.Duration) error {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(at), 1))} // 0 would be never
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

// errOver is why a command does not start under a lease that has run out before.
var errOver = errors.New("its lease expired")

// guard watches the lease in dir; k.fence receives once, when it has run out,
// what is left of the grace. A lease that cannot be read is not renewed.
func (k *keeper) guard(dir string) error {
	l, ok, err := ReadLease(dir)
	if err != nil || !ok {
		return fmt.Errorf("cannot run a step without a valid lease (lease present: %t): %w", ok, err)
	}
	if l.Deadline <= Boottime() {
		return errOver
	}
	bell, err := newAlarm()
	if err != nil {
		return err
	}
	k.fence = make(chan time.Duration, 1)
	var task sync.WaitGroup // nobody waits: it lasts as long as the process
	task.Go(func() {
		for left := l.Deadline - Boottime(); left > 0; left = l.Deadline - Boottime() {
			if err := bell.until(l.Deadline); err != nil {
				k.say(fmt.Errorf("cannot set a timer for the lease, so it expires now: %w", err))
				break
			}
			if next, ok, err := ReadLease(dir); err == nil && ok {
				l = next
			} else {
				k.say(err)
			}
		}
		// The host may have slept through the grace as well.
		k.fence <- max(0, min(l.Grace, l.Deadline+l.Grace-Boottime()))
	})
	return nil
}
