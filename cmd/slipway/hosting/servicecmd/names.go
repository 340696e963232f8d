package servicecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// printNames lists a service's public names, unless its URL says everything.
func printNames(ctx context.Context, env *cli.Env, s *pb.Service) error {
	api, err := cli.Service(env, slipwayv1connect.NewCertificateServiceClient)
	if err != nil || s.GetUrl() == "" {
		return err
	}
	res, err := api.ListCertificates(ctx, &pb.ListCertificatesRequest{
		Tenant: s.GetTenant(), Environment: s.GetEnvironment(), Service: s.GetName(),
	})
	names := slices.DeleteFunc(res.GetNames(), func(n *pb.PublicName) bool { return n.GetSandbox() != s.GetSandbox() })
	if err != nil || len(names) == 0 || len(names) == 1 && names[0].GetCertificate() == nil {
		return nil
	}
	var rows [][]string
	for _, n := range names {
		row := []string{"http://" + n.GetName(), "-", "-", "served"}
		if c := n.GetCertificate(); c != nil {
			row[1] = c.GetSource() + ", " + c.GetState()
			if c.GetNotAfter() != nil {
				row[0], row[2] = "https://"+n.GetName(), c.GetNotAfter().AsTime().Format(time.DateOnly)
			}
		}
		if n.GetRedirect() {
			row[3] = "redirected"
		}
		if n.GetExternalTls() {
			row = []string{"https://" + n.GetName(), "load balancer", "-", "-"}
		}
		rows = append(rows, row)
	}
	fmt.Fprintln(env.Out)
	return render.Table(env.Out, []string{"ADDRESS", "CERTIFICATE", "EXPIRES", "HTTP"}, rows)
}
