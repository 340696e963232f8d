package stepshell

import (
	"bufio"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Command is a command for Server.Run.
type Command struct {
	Argv []string // empty for the default shell
	// Terminal is nil without one. With one, all output goes to Out.
	Terminal *Size
	Resizes  <-chan Size
	In       io.Reader // nil for no input
	Out, Err io.Writer
}

// Server serves the shells of one step.
type Server struct {
	Config
	// Run returns a command's exit code, or why it cannot start. It ends the command when ctx ends.
	Run func(ctx context.Context, c Command) (int, error)
	// RunStep executes the step's own command in a debug run, and returns its failure.
	RunStep func(ctx context.Context, out io.Writer) error

	stepBegun atomic.Bool
	resizes   sync.Map // chan Size by session
	// tasks end with the step's process, so nothing waits for them.
	tasks sync.WaitGroup
}

// Start serves the socket in the background until ctx ends.
func (s *Server) Start(ctx context.Context) error {
	dir, err := unix.Open(s.Dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("cannot serve shells in %s: %w", s.Dir, err)
	}
	defer func() { _ = unix.Close(dir) }()
	path := descriptorPath(dir) + "/" + socketName
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return fmt.Errorf("cannot serve shells in %s: %w", s.Dir, err)
	}
	listener.SetUnlinkOnClose(false)
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	s.tasks.Go(func() {
		for {
			conn, err := listener.AcceptUnix()
			if err != nil {
				return
			}
			s.tasks.Go(func() { s.serve(ctx, conn) })
		}
	})
	return os.Chmod(path, 0o666) // the agent may be another user; the token keeps others out
}

func (s *Server) serve(ctx context.Context, conn *net.UnixConn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	input := bufio.NewReaderSize(conn, maxLine)
	_ = conn.SetReadDeadline(time.Now().Add(requestTimeout)) // the read reports a closed connection
	line, _ := input.ReadSlice('\n')                         // an incomplete line is invalid
	_ = conn.SetReadDeadline(time.Time{})
	var req Request
	err := json.Unmarshal(line, &req)
	if err != nil || subtle.ConstantTimeCompare([]byte(req.Token), []byte(s.Token)) != 1 {
		return
	}
	if req.Resize {
		s.resize(req)
		return
	}
	resizes := make(chan Size, 1)
	s.resizes.Store(req.Session, resizes)
	defer s.resizes.Delete(req.Session)
	client := &session{conn: conn, input: input, terminal: req.Terminal != nil, hangUp: cancel}
	s.tasks.Go(func() { client.sendHeartbeats(ctx) })
	if s.Debug && !s.NoRun && s.stepBegun.CompareAndSwap(false, true) {
		s.repeatStep(ctx, client)
	}
	if ctx.Err() != nil {
		return
	}
	code, err := s.Run(ctx, Command{
		Argv: req.Command, Terminal: req.Terminal, Resizes: resizes,
		In: client.input, Out: output{session: client}, Err: output{session: client, stderr: true},
	})
	if err != nil {
		client.say("%v", err)
		code = 126
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNoShell) {
		code = 127
	}
	if ctx.Err() == nil {
		client.send(Frame{ExitCode: &code})
	}
}

// resize replaces a size that the session has not applied yet.
func (s *Server) resize(req Request) {
	found, ok := s.resizes.Load(req.Session)
	if !ok || req.Terminal == nil {
		return
	}
	resizes := found.(chan Size)
	for {
		select {
		case resizes <- *req.Terminal:
			return
		case <-resizes:
		}
	}
}

// repeatStep shows the step's own command on standard error. Ctrl-C in a terminal stops only that command.
func (s *Server) repeatStep(ctx context.Context, client *session) {
	client.busy.Store(true)
	defer client.busy.Store(false)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if s.Timeout > 0 {
		timer := time.AfterFunc(s.Timeout, func() { cancel(fmt.Errorf("its timeout of %s expired", s.Timeout)) })
		defer timer.Stop()
	}
	hint := ""
	if client.terminal {
		hint = "; Ctrl-C skips to the shell"
		defer client.watchInterrupt(func() { cancel(errors.New("interrupted")) })()
	}
	client.say("running the step%s", hint)
	err := s.RunStep(ctx, client.text())
	exit, exited := errors.AsType[exitError](err)
	switch {
	case ctx.Err() != nil:
		client.say("the step was stopped: %v", context.Cause(ctx))
	case exited:
		client.send(Frame{Data: Verdict(err.Error(), client.terminal), Stderr: true, StepExit: new(int(exit))})
	case err != nil:
		client.say("the step failed: %v", err)
	default:
		client.send(Frame{Data: Verdict("", client.terminal), Stderr: true, StepExit: new(0)})
	}
}
