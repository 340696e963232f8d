package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"

	"connectrpc.com/connect"

	slipway "github.com/slipway-ci/slipway/client"
)

// Service returns a client of one API service on the selected server.
func Service[T any](env *Env, newClient func(connect.HTTPClient, string, ...connect.ClientOption) T) (service T, err error) {
	cl, err := env.Client()
	if err != nil {
		return service, err
	}
	return slipway.Service(cl, newClient), nil
}

// Line returns a table form for Print that is one line of text.
func (env *Env) Line(format string, args ...any) func() error {
	return func() error {
		_, err := fmt.Fprintf(env.Out, format+"\n", args...)
		return err
	}
}

// OpenBrowser opens a URL on the desktop, and reports whether that worked.
func OpenBrowser(ctx context.Context, url string) bool {
	openers := [][]string{{os.Getenv("BROWSER")}, {"xdg-open"}, {"open"}}
	if runtime.GOOS == "windows" {
		openers = append(openers, []string{"rundll32", "url.dll,FileProtocolHandler"})
	}
	for _, opener := range openers {
		// Some openers are the browser itself and do not exit, so none is killed or awaited for long.
		cmd := exec.CommandContext(context.WithoutCancel(ctx), opener[0], append(opener[1:], url)...)
		brief, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := orDone(brief, cmd.Run)
		running := brief.Err() != nil
		cancel()
		if err == nil || running {
			return true
		}
	}
	return false
}
