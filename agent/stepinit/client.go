package stepinit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Find returns the command line of an init, to which Launch appends its
// argument: the small slipway-init beside the running program, else the
// program itself, which must call MaybeMain.
func Find() []string {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), "slipway-init")
		if info, err := os.Stat(beside); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return []string{beside}
		}
	}
	return []string{"/proc/self/exe"}
}

// Init is the init process of one step. It ends when its starter does, unless it has been
// given its step by then.
type Init struct {
	process *os.Process
	folders *os.File
	replies *os.File
}

// Launch starts an init, which says its errors in the file said.
func Launch(argv []string, said string) (*Init, error) {
	log, err := os.OpenFile(said, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot create the log of inits: %w", err)
	}
	defer log.Close()
	read, folders, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("cannot reach slipway-init: %w", err)
	}
	replies, write, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot reach slipway-init: %w", err), read.Close(), folders.Close())
	}
	cmd := exec.Command(argv[0], append(argv[1:len(argv):len(argv)], Verb)...)
	cmd.Env = []string{Env + "=1", "GOMAXPROCS=1", "GOTRACEBACK=single", "GORACE=atexit_sleep_ms=0"}
	cmd.Dir = "/"
	cmd.Stdin, cmd.Stdout, cmd.Stderr = read, log, log
	cmd.ExtraFiles = []*os.File{write} // descriptor 3, replyFD
	// A session of its own: neither a terminal's Ctrl-C nor its end reaches it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	err = errors.Join(err, read.Close(), write.Close())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot start the init %s: %w", argv[0], err), folders.Close(), replies.Close())
	}
	return &Init{cmd.Process, folders, replies}, nil
}

// ErrNoInit is what Run answers when the init has ended, or does not answer as one:
// another may be asked, which leaves at once if this one has begun.
var ErrNoInit = errors.New("its init exited without a response")

// Run has the init run the step in dir and returns once the command runs, or is known
// never to run; mine is false when another init, or a stop, has claimed the step.
// An init runs one step: a second Run returns ErrNoInit. The caller must call End.
func (i *Init) Run(ctx context.Context, dir string) (mine bool, err error) {
	if _, err := i.folders.WriteString(dir); err != nil {
		return false, fmt.Errorf("cannot start the step in %s: %w: %w", dir, ErrNoInit, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = i.replies.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	reply := make([]byte, 4<<10)
	n, err := i.replies.Read(reply)
	switch answer := string(reply[:n]); {
	case answer == replyStarted || answer == replyTaken:
		return answer == replyStarted, nil
	case ctx.Err() != nil:
		return false, fmt.Errorf("gave up waiting for the init of %s: %w", dir, context.Cause(ctx))
	case n > 0:
		return false, fmt.Errorf("cannot start the step in %s: slipway-init reported: %s", dir, answer)
	default:
		return false, fmt.Errorf("cannot start the step in %s: %w: %w", dir, ErrNoInit, err)
	}
}

// End returns once the init has ended: at once when it has no step, else with that.
func (i *Init) End() error {
	err := errors.Join(i.folders.Close(), i.replies.Close())
	_, waitErr := i.process.Wait()
	return errors.Join(err, waitErr)
}

// Watch sees whether an init holds a step.
type Watch struct{ f *os.File }

// OpenWatch watches the step in dir.
func OpenWatch(dir string) (*Watch, error) {
	f, err := os.OpenFile(filepath.Join(dir, aliveFile), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot watch the step in %s: %w", dir, err)
	}
	return &Watch{f}, nil
}

// Close ends the watch.
func (w *Watch) Close() error { return w.f.Close() }

// Gone waits until no init holds the step, at most for the time given (without
// limit when it is negative), and tells whether that is so.
func (w *Watch) Gone(ctx context.Context, wait time.Duration) (bool, error) {
	// A read past its deadline would not even look.
	if gone, err := w.look(); err != nil || gone || wait == 0 {
		return gone, err
	}
	var deadline time.Time
	if wait > 0 {
		deadline = time.Now().Add(wait)
	}
	if err := w.f.SetReadDeadline(deadline); err != nil {
		return false, fmt.Errorf("cannot watch a step: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = w.f.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	_, err := w.f.Read(make([]byte, 1))
	switch {
	case errors.Is(err, io.EOF):
		return true, nil
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return false, nil
	default:
		return false, fmt.Errorf("cannot watch a step: %w", err)
	}
}

// look tells whether the FIFO is at its end right now.
func (w *Watch) look() (gone bool, err error) {
	raw, err := w.f.SyscallConn()
	if err != nil {
		return false, fmt.Errorf("cannot watch a step: %w", err)
	}
	var readErr error
	err = raw.Control(func(fd uintptr) {
		var n int
		n, readErr = unix.Read(int(fd), make([]byte, 1))
		gone = n == 0 && readErr == nil
	})
	if errors.Is(readErr, unix.EAGAIN) {
		readErr = nil
	}
	return gone, errors.Join(err, readErr)
}

// Stop has the init of dir end its step and returns once nothing of it runs. A
// step that nobody has started yet never will be.
func Stop(ctx context.Context, dir string, o Order) error {
	w, err := OpenWatch(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer w.f.Close()
	mine, err := Claim(dir)
	if err != nil {
		return err
	}
	if mine {
		e := Exit{Code: 137, Stopped: true, Error: "stopped before it was started", At: time.Now()}
		if err := WriteExit(dir, e); err != nil {
			return err
		}
	} else if err := writeJSON(dir, stopFile, o); err != nil {
		return err
	}
	for signaled := false; ; {
		gone, err := w.Gone(ctx, 0)
		if err != nil || gone {
			return err
		}
		// An init that has just claimed the step says who it is in a moment; one
		// that lost the claim leaves in a moment.
		id, ok, err := ReadIdentity(dir)
		if err != nil {
			return err
		}
		if ok && !signaled {
			if err := signalInit(id); err != nil {
				return err
			}
			signaled = true
		}
		wait := pause
		if signaled {
			wait = -1
		}
		if gone, err := w.Gone(ctx, wait); err != nil || gone {
			return err
		}
	}
}
