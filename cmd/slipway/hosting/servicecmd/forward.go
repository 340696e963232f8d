package servicecmd

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// closeTimeout bounds the call that ends a connection. The agent ends an idle one itself.
const closeTimeout = 2 * time.Second

type forwarder struct {
	target
	instance, process string
	port              uint32

	env      *cli.Env
	forwards slipwayv1connect.ForwardServiceClient
	console  slipwayv1connect.ConsoleServiceClient
}

func forwardCommand(env *cli.Env) *cobra.Command {
	f := &forwarder{env: env}
	cmd := &cobra.Command{
		Use:   "forward ENV [[LOCAL:]PORT]",
		Short: "Forward a local port to a private port of a service",
		Long: `Listen on 127.0.0.1, and pass each TCP connection to an instance of a service until you press
Ctrl-C. PORT defaults to the service's port. LOCAL defaults to the same number if that is
free, and 0 selects any free port. Each connection goes to an instance that runs at that
time, so the command outlasts rollouts.

Forwarding needs the same role as exec, and each connection is written to the audit log.`,
		Example: `  slipway service forward beta
  slipway service forward prod 15432:5432 --service postgres`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) < 1 || len(args) > 2 {
				return cli.Usagef("%s needs an environment and optionally a port, as in: slipway service forward beta 8080", cmd.CommandPath())
			}
			local := -1
			if len(args) == 2 {
				if local, f.port, err = parsePorts(args[1]); err != nil {
					return err
				}
			}
			if _, err := f.resolve(cmd.Context(), env, args[0]); err != nil {
				return err
			}
			if f.forwards, err = cli.Service(env, slipwayv1connect.NewForwardServiceClient); err != nil {
				return err
			}
			if f.console, err = cli.Service(env, slipwayv1connect.NewConsoleServiceClient); err != nil {
				return err
			}
			return f.run(cmd.Context(), local)
		},
	}
	f.bind(cmd)
	cmd.Flags().StringVar(&f.instance, "instance", "", "connect to the instance with this `ID`, or end of an ID (default the oldest healthy one)")
	cmd.Flags().StringVar(&f.process, "process", "", "connect to an instance of the process with this `NAME`")
	return cmd
}

// parsePorts reads [LOCAL:]PORT. Local is -1 if it is absent.
func parsePorts(text string) (local int, remote uint32, err error) {
	first, second, both := strings.Cut(text, ":")
	if !both {
		first, second = "0", first
	}
	from, fromErr := strconv.ParseUint(first, 10, 16)
	to, toErr := strconv.ParseUint(second, 10, 16)
	if fromErr != nil || toErr != nil || to == 0 {
		return 0, 0, cli.Usagef("invalid port %q: use PORT or LOCAL:PORT, as in 15432:5432", text)
	}
	if !both {
		return -1, uint32(to), nil
	}
	return int(from), uint32(to), nil
}

func (f *forwarder) request() *pb.StartForwardRequest {
	return &pb.StartForwardRequest{
		Environment: f.environment, Service: f.service, Sandbox: f.sandbox, Tenant: f.tenant, Instance: f.instance, Process: f.process, Port: f.port,
	}
}

func (f *forwarder) run(ctx context.Context, local int) error {
	req := f.request()
	req.DryRun = true
	target, err := f.forwards.StartForward(ctx, req)
	if err != nil {
		return err
	}
	listen := func(port int) (net.Listener, error) {
		return new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	}
	var listener net.Listener
	if local >= 0 {
		listener, err = listen(local)
	} else if listener, err = listen(int(target.GetPort())); err != nil {
		listener, err = listen(0)
	}
	if err != nil {
		return cli.Usagef("cannot listen: %v; choose another port with LOCAL:PORT", err)
	}
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	address := listener.Addr().String()
	err = f.env.PrintValue(map[string]any{"address": address, "port": target.GetPort()}, address,
		f.env.Line("forwarding %s to port %d in %s; press Ctrl-C to stop", address, target.GetPort(), f.environment))
	if err != nil {
		return err
	}
	var connections sync.WaitGroup
	defer connections.Wait()
	for {
		conn, err := listener.Accept()
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		connections.Go(func() {
			if err := f.serve(ctx, conn.(*net.TCPConn)); err != nil && ctx.Err() == nil {
				fmt.Fprintln(f.env.Err, "warning: a connection has ended:", render.OneLine(err.Error()))
			}
		})
	}
}

// serve carries one connection until both sides have closed it. After an error it resets the
// connection, so that the client cannot take a part of the data for all of it.
func (f *forwarder) serve(ctx context.Context, conn *net.TCPConn) (err error) {
	defer func() {
		if err != nil {
			_ = conn.SetLinger(0)
		}
		_ = conn.Close()
	}()
	req := f.request()
	req.IdempotencyKey = id.New()
	started, err := f.forwards.StartForward(ctx, req)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		_, _ = f.forwards.CloseForward(ctx, &pb.CloseForwardRequest{
			Environment: f.environment, Service: f.service, Sandbox: f.sandbox, Tenant: f.tenant, Session: started.GetSession(),
		})
	}()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	s := &execSession{
		execOptions: execOptions{target: f.target}, env: &cli.Env{In: conn, Out: conn, Err: conn}, console: f.console, id: started.GetSession(),
	}
	var sending sync.WaitGroup
	sending.Go(func() {
		// A conflict means that the instance has stopped reading. Its answer may still arrive.
		if err := s.command().SendInput(ctx); err != nil && ci.KindOf(err) != ci.Conflict {
			cancel(err)
		}
	})
	if _, err := s.command().PrintOutput(ctx); err != nil {
		cancel(err)
	} else {
		_ = conn.CloseWrite() // the client may have gone
	}
	sending.Wait()
	return context.Cause(ctx)
}
