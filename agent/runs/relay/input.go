package relay

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// inputWait bounds how long one request waits for the command to read its input.
const inputWait = 5 * time.Second

// Input leads to the standard input of a session's command. Its functions may be nil.
type Input struct {
	Conn   net.Conn
	Resize func(context.Context, *service.TerminalSize)
	// OnData is called when input arrives.
	OnData func()
}

// SetInput makes the session accept input.
func (s *Session) SetInput(in Input) { s.input.target.Store(&in) }

// input is the standard input of a session's command.
type input struct {
	target atomic.Pointer[Input]

	mu     sync.Mutex
	offset uint64 // bytes written so far
}

// write passes on the bytes that it has not seen, as far as the command reads them in time.
func (in *input) write(ctx context.Context, w *service.ExecInput) (*service.ConsoleResponse, error) {
	p := in.target.Load()
	if p == nil {
		return nil, ci.Errorf(ci.Unavailable, "the command has not started")
	}
	if w.Terminal != nil && p.Resize != nil {
		p.Resize(ctx, w.Terminal)
	}
	if len(w.Data) > 0 && p.OnData != nil {
		p.OnData()
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if w.Offset > in.offset {
		return nil, ci.FieldErrorf(ci.Invalid, "offset", "offset %d is beyond the %d bytes of input so far", w.Offset, in.offset)
	}
	end := w.Offset + uint64(len(w.Data))
	if end > in.offset {
		_ = p.Conn.SetWriteDeadline(time.Now().Add(inputWait)) // the write reports a closed connection
		n, err := p.Conn.Write(w.Data[in.offset-w.Offset:])
		if in.offset += uint64(n); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, ci.Errorf(ci.Conflict, "the command no longer reads its input")
		}
	}
	half, closable := p.Conn.(interface{ CloseWrite() error })
	if w.Close && in.offset == end && closable {
		_ = half.CloseWrite() // the command may have exited
	}
	return &service.ConsoleResponse{Offset: in.offset}, nil
}
