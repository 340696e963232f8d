// Package jobports makes the published ports of a GitHub Actions job's containers answer on the job's
// localhost, when they run on the host's engine. It runs in the job's own container, because an agent
// without root cannot listen in that network namespace.
package jobports

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// pollInterval bounds how long a port lags behind a container that exits or restarts by itself.
const pollInterval = time.Second

type forwarder struct {
	network string
	list    func(context.Context) ([]Container, error)
	tasks   *lifecycle.Tasks

	mu   sync.Mutex
	used bool // a port has been published
	open map[route]io.Closer
	// reported holds the routes whose failure the job has received. They are retried silently.
	reported map[route]bool
}

// Serve answers at engine.PortsSocket and forwards ports until stop is called or ctx ends. list returns
// the job's running containers.
func Serve(ctx context.Context, engine *actionsjob.HostEngine, list func(context.Context) ([]Container, error)) (stop func(), err error) {
	listener, err := net.Listen("unix", engine.PortsSocket)
	if err != nil {
		return nil, err
	}
	err = os.Chmod(engine.PortsSocket, 0o666) // the agent is another user
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	f := &forwarder{
		network: engine.Network, list: list, tasks: lifecycle.NewTasks(ctx), open: map[route]io.Closer{}, reported: map[route]bool{},
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := f.sync(r.Context(), true)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})}
	f.spawn(server, func(context.Context) { _ = server.Serve(listener) })
	f.tasks.Go("poll ports", f.poll)
	return func() { _ = f.tasks.Stop() }, nil // the tasks return no errors
}

// spawn runs work in the background. It closes c when work returns or the forwarder stops.
func (f *forwarder) spawn(c io.Closer, work func(context.Context)) {
	started := f.tasks.Go("forward ports", func(ctx context.Context) {
		defer c.Close()
		defer context.AfterFunc(ctx, func() { _ = c.Close() })()
		work(ctx)
	})
	if !started {
		_ = c.Close()
	}
}

func (f *forwarder) poll(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pollInterval):
			_ = f.sync(ctx, false) // the next poll tries again
		}
	}
}

// sync opens and closes listeners until they match the running containers. requested means that
// the job receives the error.
func (f *forwarder) sync(ctx context.Context, requested bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !requested && !f.used {
		return nil
	}
	containers, err := f.list(ctx)
	if err != nil {
		return fmt.Errorf("cannot list the job's containers: %w", err)
	}
	want := routesTo(containers, f.network)
	maps.DeleteFunc(f.reported, func(r route, _ bool) bool { return !want[r] })
	for r, listener := range f.open {
		if !want[r] {
			_ = listener.Close()
			delete(f.open, r)
		}
	}
	var failures []error
	for r := range want {
		if f.open[r] != nil {
			continue
		}
		f.used = true
		listener, err := f.listen(r)
		if err == nil {
			f.open[r] = listener
		} else if requested && !f.reported[r] {
			f.reported[r] = true
			failures = append(failures, fmt.Errorf("cannot publish port %d/%s on the job's localhost: %w; choose another port", r.port, r.protocol, err))
		}
	}
	return errors.Join(failures...)
}
