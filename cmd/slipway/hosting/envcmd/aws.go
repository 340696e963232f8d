package envcmd

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// awsOptions are the flags for an environment's AWS account.
type awsOptions struct {
	role, region string
	leaveBuckets bool
}

func (o *awsOptions) bind(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.role, "aws-role", "", "put buckets, stacks and identities in the AWS account of the role with this `ARN`; empty selects the cluster's account")
	f.StringVar(&o.region, "aws-region", "", "`REGION` in the account of --aws-role (default: that of the cluster's store)")
	f.BoolVar(&o.leaveBuckets, "aws-leave-buckets", false, "change the account or region although unused buckets stay behind")
}

// apply adds the flags to the settings, and separates the roles of services from those of tenants.
func (o *awsOptions) apply(cmd *cobra.Command, set *pb.EnvironmentSettings) {
	if cmd.Flags().Changed("aws-role") {
		set.AwsRole = &o.role
	}
	if cmd.Flags().Changed("aws-region") {
		set.AwsRegion = &o.region
	}
	set.AwsLeaveBuckets = o.leaveBuckets
	set.ServiceRoles = map[string]string{}
	for owner, arn := range set.GetRoles() {
		if strings.Contains(owner, "/") {
			set.ServiceRoles[owner] = arn
			delete(set.Roles, owner)
		}
	}
}

// accountNote ends the line that confirms a change.
func accountNote(e *pb.Environment) string {
	if e.GetAws() == nil {
		return ""
	}
	return ", AWS account " + e.GetAws().GetAccount() + " in " + e.GetAws().GetRegion()
}

func printAWS(env *cli.Env, e *pb.Environment) {
	for _, name := range slices.Sorted(maps.Keys(e.GetServiceRoles())) {
		serviceview.Fields(env.Out, "IAM role", e.GetServiceRoles()[name]+" for service "+name)
	}
	account := e.GetAws()
	serviceview.Fields(env.Out, "AWS account", account.GetAccount(), "AWS region", account.GetRegion(),
		"AWS role", account.GetRole(), "External ID", account.GetExternalId())
}
