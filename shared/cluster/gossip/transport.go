package gossip

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/slipway-ci/slipway/shared/base/connlimit"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const (
	// streamsAtOnce is how many connections may be open that others have made. An
	// exchange takes milliseconds.
	streamsAtOnce = 128
	// What one of them may send: the library reads all of it before it looks whether the
	// sender has the key. Others tell of as many members as are known here, or fewer.
	streamBytes, memberBytes = 1 << 20, 2 << 10

	bindTries = 10
)

// transport is the library's own, with bounds on what strangers can make it hold.
type transport struct {
	*memberlist.NetTransport
	streams chan net.Conn
	tasks   *lifecycle.Tasks
	calls   context.Context // of what this node has dialled
	hangUp  context.CancelFunc
}

// listen opens the sockets. Members is how many nodes are known.
func listen(host string, port int, logger *log.Logger, members func() int) (*transport, error) {
	cfg := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: logger}
	inner, err := memberlist.NewNetTransport(cfg)
	// The port that TCP was given may be taken for UDP.
	for try := 1; port == 0 && try < bindTries && err != nil; try++ {
		inner, err = memberlist.NewNetTransport(cfg)
	}
	if err != nil {
		return nil, err
	}
	t := &transport{NetTransport: inner, streams: make(chan net.Conn), tasks: lifecycle.NewTasks(context.Background())} //nolint:forbidigo // it lives until Shutdown
	t.calls, t.hangUp = context.WithCancel(context.Background())                                                        //nolint:forbidigo // as long as that
	strangers := connlimit.New(streamsAtOnce)
	t.tasks.Go("streams", func(ctx context.Context) {
		for {
			select {
			case conn := <-inner.StreamCh():
				most := streamBytes + int64(members())*memberBytes
				s := &stream{Conn: conn, from: io.LimitReader(conn, most), done: strangers.Add(conn)}
				select {
				case t.streams <- s:
				case <-ctx.Done():
					_ = s.Close()
				}
			case <-ctx.Done():
				return
			}
		}
	})
	return t, nil
}

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// DialAddressTimeout implements memberlist.NodeAwareTransport. The library waits for a
// host that is gone as long as its timeout says; hangUp ends that.
func (t *transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(t.calls, "tcp", to.Addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(t.calls, func() { _ = conn.Close() })
	return &stream{Conn: conn, from: conn, done: func() { stop() }}, nil
}

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	t.hangUp()
	// The library's own waits until its last connection is taken.
	err := t.NetTransport.Shutdown()
	return errors.Join(err, t.tasks.Stop())
}

// stream is a connection that is told of its end.
type stream struct {
	net.Conn
	from io.Reader
	done func()
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) { return s.from.Read(p) }

// Close implements net.Conn.
func (s *stream) Close() error {
	s.done()
	return s.Conn.Close()
}
