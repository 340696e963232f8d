package lifecycle

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"
)

// Serve serves HTTP on ln until ctx ends. Calls in flight then have as long as drain;
// 0 cuts them at once. The error is that of a listener that fails.
func Serve(ctx context.Context, srv *http.Server, ln net.Listener, drain time.Duration) error {
	var g Group
	g.Add("serve", func(context.Context) error {
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	g.Add("stop serving", func(ctx context.Context) error {
		<-ctx.Done()
		within, cancel := context.WithTimeout(context.WithoutCancel(ctx), drain)
		defer cancel()
		if drain <= 0 || srv.Shutdown(within) != nil {
			return srv.Close()
		}
		return nil
	})
	return g.Run(ctx)
}
