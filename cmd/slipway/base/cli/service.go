package cli

import (
	"fmt"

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
