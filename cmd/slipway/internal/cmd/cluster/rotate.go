package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// rotationLook is the pause between looks at a rotation.
const rotationLook = 500 * time.Millisecond

func rotateGossipKeyCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-gossip-key",
		Short: "Replace the key of the gossip on all nodes, while they work",
		Long: `Replace the key with which coordinators and agents encrypt their gossip. All nodes
get the new one, then use it, then forget the old one; the next phase begins when all
are so far. Nodes that are away have the new key as soon as they are back. The command
waits for the end; interrupted, it changes nothing: the cluster goes on by itself, and
"slipway cluster status" shows how far it is.`,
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
		Short: "Replace the certificate authority and all certificates, while all work",
		Long: `Replace the cluster's certificate authority. All nodes trust the new one, which the
old one vouches for, then all get certificates of the new one, then the old one is
forgotten. That last phase waits for nodes that are away, until their certificates
have ended (a day): --force begins it now, and who comes back later has to join anew.
Join tokens of before are of no use then, and clients need the new ca.pem.

The command waits for the end; interrupted, it changes nothing: the cluster goes on by
itself, and "slipway cluster status" shows how far it is.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.GetForce() {
				if err := env.Confirm(cmd.Context(), "go on without the nodes that are missing"); err != nil {
					return err
				}
			}
			return rotate(cmd.Context(), env, req)
		},
	}
	cmd.Flags().BoolVar(&req.Force, "force", false, "go on with a replacement that waits, without the nodes that it waits for")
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
		if err != nil {
			return err
		}
		if res.GetRotation() == nil {
			return env.Print(res, res.GetCluster(), func() error {
				_, err := fmt.Fprintln(env.Out, "all nodes have the new one, and the old one is of no use any more")
				return err
			})
		}
		if text := rotationText(res.GetRotation()); text != said {
			said = text
			fmt.Fprintln(env.Err, text)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(rotationLook):
		}
	}
}

var phaseTexts = map[string]string{
	"install": "all nodes get to know the new one", "use": "all nodes use the new one", "remove": "all nodes forget the old one",
}

func rotationText(r *pb.Rotation) string {
	text := phaseTexts[r.GetPhase()]
	if len(r.GetWaitsFor()) > 0 {
		text += "; still to come: " + render.OneLine(strings.Join(r.GetWaitsFor(), ", "))
	}
	return text
}
