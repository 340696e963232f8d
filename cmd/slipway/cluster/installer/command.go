// Package installer implements `slipway coordinator install`.
//
// An installation first checks everything, then writes files, and then starts the service. It
// creates only what is missing and never rewrites a file, so it can be repeated and resumed.
package installer

import (
	"cmp"
	"net"
	"net/netip"
	"os"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// maxPort leaves room for the two ports after the API's.
const maxPort = 65533

// options are the flags of the command.
type options struct {
	bucket, endpoint, region string
	join, token              string
	zone, address, dir       string
	port                     int
	set                      []string
}

// Command returns `slipway coordinator install`.
func Command(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "install",
		Short: "Install and start a coordinator on this host",
		Long: `Install a coordinator on this host. With --bucket it creates a cluster, and prints one
line for further coordinators and one for agents. With --join it joins a cluster, and
adopts that cluster's bucket and settings.

The command checks the bucket and the ports before it writes anything. It then writes
/etc/slipway/coordinator.yaml and the systemd unit, starts the coordinator and saves a
context. Without systemd, or with --dir, it prints the command that starts the
coordinator instead.

Credentials for the bucket come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, an AWS
profile or the instance role. Repeating the command changes nothing, and flags that
conflict with the installed settings are refused. See "slipway docs operate/install".`,
		Example: `  slipway coordinator install --bucket s3://my-ci --region eu-central-1 --zone a
  slipway coordinator install --bucket https://minio.internal:9000/my-ci
  slipway coordinator install --join 10.0.1.10:7071 --token TOKEN --zone b
  slipway coordinator install --bucket s3://my-ci --dir c1 --address 127.0.0.1 --port 7170`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("port") && (o.port < 1 || o.port > maxPort) {
				return cli.Usagef("cannot use --port %d: use 1 to %d", o.port, maxPort)
			}
			err := o.check()
			if err != nil {
				return err
			}
			return install(cmd.Context(), env, o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.bucket, "bucket", "", "create a cluster on the bucket at `URL`: s3://BUCKET[/PREFIX] or https://HOST/BUCKET[/PREFIX]")
	f.StringVar(&o.endpoint, "endpoint", "", "`URL` of the S3 server for s3://BUCKET (default $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL or AWS)")
	f.StringVar(&o.region, "region", "", "`REGION` of the bucket (default $AWS_REGION, the profile's or us-east-1)")
	f.StringVar(&o.join, "join", "", "join the cluster of the coordinator whose node port is `HOST:PORT`")
	f.StringVar(&o.token, "token", "", "coordinator join `TOKEN` for --join (default $SLIPWAY_JOIN_TOKEN, which keeps it out of the process list)")
	f.StringVar(&o.zone, "zone", "", "`ZONE` of this host; voters are spread across zones")
	f.StringVar(&o.address, "address", "", "IP `ADDRESS` at which other hosts reach this one (default detected)")
	f.IntVar(&o.port, "port", 0, "serve the API on `PORT`, nodes on PORT+1 and gossip on PORT+2 (default 7070)")
	f.StringVar(&o.dir, "dir", "", "keep the binary, settings and data in `DIR` and install no service; needs no root")
	f.StringArrayVar(&o.set, "set", nil, "set any configuration `KEY=VALUE` (repeatable)")
	return cmd
}

func (o *options) check() error {
	if o.address != "" {
		ip, err := netip.ParseAddr(o.address)
		if err != nil || ip.IsUnspecified() {
			return cli.Usagef("cannot use --address %q: it must be an IP address of this host; for a DNS name, add --set public_url=URL", o.address)
		}
	}
	if o.join == "" {
		if o.bucket == "" || o.token != "" {
			return cli.Usagef("pass --bucket URL to create a cluster, or --join HOST:PORT and --token TOKEN to join one")
		}
		return nil
	}
	if o.bucket != "" || o.endpoint != "" || o.region != "" {
		return cli.Usagef("--join adopts the cluster's bucket: omit --bucket, --endpoint and --region")
	}
	_, _, err := net.SplitHostPort(o.join)
	if err != nil {
		return cli.Usagef("cannot join at %q: it must be the HOST:PORT of a coordinator's node port", o.join)
	}
	o.token = cmp.Or(o.token, os.Getenv("SLIPWAY_JOIN_TOKEN"))
	if o.token == "" {
		return cli.Usagef("--join needs --token: create one with `slipway cluster token create`")
	}
	return nil
}

func (o *options) joinToken() (pki.JoinToken, error) {
	token, err := pki.ParseJoinToken(o.token)
	if err == nil && token.Role != pki.RoleCoordinator {
		err = cli.Usagef("the token is for an %s: create one for coordinators with `slipway cluster token create`", token.Role)
	}
	return token, err
}
