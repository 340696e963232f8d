package jobendpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// dial connects to the endpoint's socket, and waits for an agent that restarts.
func dial(ctx context.Context, socket string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, RestartWait)
	defer cancel()
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if err == nil {
			return conn, nil
		}
		if !retry.Pause(ctx, 200*time.Millisecond) {
			return nil, err
		}
	}
}

// Relay makes URL work in the runner's container, where Host is the loopback address, until stop is called.
// With forContainers, it also serves the other containers of the runner's network.
func Relay(forContainers bool) (stop func(), err error) {
	address := "127.0.0.1:" + Port
	if forContainers {
		address = ":" + Port
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for the job endpoint: %w", err)
	}
	return relay(l, SocketDir+"/"+SocketName), nil
}

func relay(l net.Listener, socket string) (stop func()) {
	tasks := lifecycle.NewTasks(context.Background()) //nolint:forbidigo // the post steps of a canceled job still need the endpoint
	tasks.Go("job endpoint", func(context.Context) {
		for {
			client, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil { // out of descriptors
				time.Sleep(100 * time.Millisecond)
				continue
			}
			if !tasks.Go("connection", func(ctx context.Context) { splice(ctx, tasks, client, socket) }) {
				_ = client.Close()
			}
		}
	})
	return func() {
		_ = l.Close()
		_ = tasks.Stop() // the tasks return no errors
	}
}

// splice ends both directions when one ends. An HTTP client that closes its side has given up.
func splice(ctx context.Context, tasks *lifecycle.Tasks, client net.Conn, socket string) {
	defer client.Close()
	server, err := dial(ctx, socket)
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })()
	tasks.Go("requests", func(context.Context) {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	})
	_, _ = io.Copy(client, server)
}
