package clustercmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// rotationLook is the pause between looks at a rotation.
const rotationLook = 500 * time.Millisecond

func rotateGossipKeyCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-gossip-key",
		Short: "Rotate the gossip encryption key without downtime",
		Long: `Rotate the key that encrypts gossip between coordinators and agents. All nodes install
the new key, then use it, then remove the old key. Each phase starts when all nodes have
completed the previous one. An offline node receives the new key when it reconnects. See
"slipway docs operate/runbooks#rotate-the-gossip-key".

The command waits for the rotation to finish. If you interrupt it, the rotation
continues, and "slipway cluster status" shows its progress.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return rotate(cmd.Context(), env, &pb.RotateKeysRequest{What: "gossip-key"})
		},
	}
}

func rotateCACommand(env *cli.Env) *cobra.Command {
	req := &pb.RotateKeysRequest{What: "ca"}
	cmd := &cobra.Command{
		Use:   "rotate-ca",
		Short: "Rotate the CA and all node certificates without downtime",
		Long: `Rotate the cluster's certificate authority (CA). All nodes trust the new CA, which the
old CA signs, then get certificates from the new CA, then remove the old CA. Afterwards,
earlier join tokens are invalid and clients need the new ca.pem. The first admin token
derives from the CA, so each coordinator gets a new token in its token file. See
"slipway docs operate/runbooks#rotate-the-ca".

The last phase waits for offline nodes until their certificates expire (one day by
default). With --force it starts immediately, and those nodes must join again.

The command waits for the rotation to finish. If you interrupt it, the rotation
continues, and "slipway cluster status" shows its progress.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.GetForce() {
				if err := env.Confirm(cmd.Context(), "continue without the missing nodes"); err != nil {
					return err
				}
			}
			return rotate(cmd.Context(), env, req)
		},
	}
	cmd.Flags().BoolVar(&req.Force, "force", false, "continue a waiting rotation without the offline nodes")
	return cmd
}

// rotate begins to replace a secret, and follows it to its end.
func rotate(ctx context.Context, env *cli.Env, req *pb.RotateKeysRequest) error {
	cl, err := service(env)
	if err != nil {
		return err
	}
	if _, err := cl.RotateKeys(ctx, req); err != nil {
		return err
	}
	said := ""
	for {
		res, err := cl.GetCluster(ctx, &pb.GetClusterRequest{})
		if ci.KindOf(err) == ci.Unauthenticated && req.GetWhat() == "ca" {
			return ci.Errorf(ci.Unauthenticated, "the rotation continues, but it has replaced the first admin token: "+
				"take the new token from the file `token` in a coordinator's data directory, and follow with `slipway cluster status`")
		}
		if err != nil {
			return err
		}
		if res.GetRotation() == nil {
			return env.Print(res, res.GetCluster(), func() error {
				_, err := fmt.Fprintln(env.Out, "all nodes have the new one, and the old one is no longer valid")
				return err
			})
		}
		if text := rotationText(res.GetRotation()); text != said {
			said = text
			fmt.Fprintln(env.Err, text)
		}
		if !retry.Pause(ctx, rotationLook) {
			return ctx.Err()
		}
	}
}

var phaseTexts = map[string]string{
	"install": "distributing the new one to all nodes", "use": "switching all nodes to the new one", "remove": "removing the old one from all nodes",
}

func rotationText(r *pb.Rotation) string {
	text := phaseTexts[r.GetPhase()]
	if len(r.GetWaitsFor()) > 0 {
		text += "; waiting for: " + render.OneLine(strings.Join(r.GetWaitsFor(), ", "))
	}
	return text
}
