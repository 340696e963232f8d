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

// Find returns the command line to pass to Launch: the slipway-init next to the running binary if
// it exists, otherwise the running binary, which must call MaybeMain.
func Find() []string {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), "slipway-init")
		if info, err := os.Stat(beside); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return []string{beside}
		}
	}
	return []string{"/proc/self/exe"}
}

// Init is the init process of one step. Until Run has given it a step, it exits when its parent does.
type Init struct {
	process  *os.Process
	requests *os.File
	replies  *os.File
}

// Launch starts an init, which appends its own errors to the file at logPath.
func Launch(argv []string, logPath string) (*Init, error) {
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot create the log of inits: %w", err)
	}
	defer log.Close()
	read, requests, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("cannot reach slipway-init: %w", err)
	}
	replies, write, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot reach slipway-init: %w", err), read.Close(), requests.Close())
	}
	cmd := exec.Command(argv[0], append(argv[1:len(argv):len(argv)], Verb)...)
	cmd.Env = []string{Env + "=1", "GOMAXPROCS=1", "GOTRACEBACK=single", "GORACE=atexit_sleep_ms=0"}
	cmd.Dir = "/"
	cmd.Stdin, cmd.Stdout, cmd.Stderr = read, log, log
	cmd.ExtraFiles = []*os.File{write} // descriptor 3, replyFD
	// A separate session protects the init from a terminal's Ctrl-C and hangup.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	err = errors.Join(err, read.Close(), write.Close())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot start the init %s: %w", argv[0], err), requests.Close(), replies.Close())
	}
	return &Init{cmd.Process, requests, replies}, nil
}

// ErrNoInit is returned by Run if the init exits without a reply. Retrying with another init is
// safe: it exits immediately if the first has claimed the step.
var ErrNoInit = errors.New("its init exited without a response")

// Run makes the init run the step in dir. It returns once the command has started or is known never
// to start. claimed is false if another init or Stop claimed the step first. An init runs one step,
// so a second Run returns ErrNoInit. The caller must call End.
func (i *Init) Run(ctx context.Context, dir string) (claimed bool, err error) {
	if _, err := i.requests.WriteString(dir); err != nil {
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

// End waits for the init to exit and reaps it. An init without a step exits immediately.
func (i *Init) End() error {
	err := errors.Join(i.requests.Close(), i.replies.Close())
	_, waitErr := i.process.Wait()
	return errors.Join(err, waitErr)
}

// Watch detects whether a step's init is running, through the FIFO that the init holds open.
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

// Gone waits up to wait until the step has no running init, and reports whether that happened. A
// negative wait means no limit.
func (w *Watch) Gone(ctx context.Context, wait time.Duration) (bool, error) {
	// Check first, because a Read past its deadline does not try to read.
	if gone, err := w.checkGone(); err != nil || gone || wait == 0 {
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

// checkGone reports, without blocking, whether the FIFO has no writer.
func (w *Watch) checkGone() (gone bool, err error) {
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

// Stop makes the init of dir stop its step, and waits for the init to exit. A step that has not
// started is prevented from starting.
func Stop(ctx context.Context, dir string, o Order) error {
	w, err := OpenWatch(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer w.f.Close()
	claimed, err := Claim(dir)
	if err != nil {
		return err
	}
	if claimed {
		e := Exit{Code: 137, Stopped: true, Error: "stopped before it was started", At: time.Now()}
		if err := WriteExit(dir, e); err != nil {
			return err
		}
	} else if err := write(dir, stopFile, o, 0o600); err != nil {
		return err
	}
	for signaled := false; ; {
		gone, err := w.Gone(ctx, 0)
		if err != nil || gone {
			return err
		}
		// An init that has just claimed the step writes its identity shortly. One that lost the
		// claim exits shortly.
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
		wait := pollInterval
		if signaled {
			wait = -1
		}
		if gone, err := w.Gone(ctx, wait); err != nil || gone {
			return err
		}
	}
}
