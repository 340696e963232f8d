package servicecmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func mapCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "map ENV",
		Short: "List the services of an environment with the peers that they call",
		Example: `  slipway service map prod
  slipway service map prod -o json`,
		Args: oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := cli.Service(env, slipwayv1connect.NewServiceMapServiceClient)
			if err != nil {
				return err
			}
			res, err := client.GetServiceMap(cmd.Context(), &pb.GetServiceMapRequest{Environment: args[0], Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetServices(), (*pb.MappedService).GetName, func() error { return printMap(env, res) })
		},
	}
}

func printMap(env *cli.Env, res *pb.GetServiceMapResponse) error {
	if len(res.GetServices()) == 0 {
		_, err := fmt.Fprintln(env.Out, "no services in", res.GetEnvironment())
		return err
	}
	style := env.Style(env.Out)
	var rows [][]string
	for _, s := range res.GetServices() {
		var calls []string
		for _, call := range s.GetCalls() {
			calls = append(calls, describeCall(call, res.GetEnvironment()))
		}
		rows = append(rows, []string{
			s.GetName(), s.GetTenant(), style.State(serviceview.State(s)), cmp.Or(s.GetRelease(), "-"), cmp.Or(strings.Join(calls, ", "), "-"),
		})
	}
	return render.Table(env.Out, []string{"SERVICE", "TENANT", "STATE", "RELEASE", "CALLS"}, rows)
}

// describeCall names a peer, and its state unless calls to it work.
func describeCall(call *pb.ServicePeer, environment string) string {
	text := cmp.Or(call.GetService(), call.GetHost(), call.GetName())
	if call.GetEnvironment() != "" && call.GetEnvironment() != environment {
		text += "@" + call.GetEnvironment()
	}
	switch state := serviceview.State(call); state {
	case "", "healthy", "connected":
		return render.Text(text)
	default:
		return render.Text(text + " (" + state + ")")
	}
}
