// Package membercmd implements `slipway member`.
package membercmd

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// options are the flags that the verbs share.
type options struct {
	env        *cli.Env
	allTenants bool
	group      string
}

// Command returns `slipway member`.
func Command(env *cli.Env) *cobra.Command {
	o := &options{env: env}
	cmd := cli.Noun("member", "Manage the roles of users and groups in a tenant", addCommand(o), listCommand(o), removeCommand(o))
	cmd.PersistentFlags().BoolVar(&o.allTenants, "all-tenants", false, "manage roles that hold in every tenant and for the cluster itself")
	return cmd
}

// connect returns the service and the tenant to name in a request.
func (o *options) connect() (members slipwayv1connect.MemberServiceClient, tenant string, err error) {
	tenant = o.env.Tenant // a context's tenant does not contradict --all-tenants, but --tenant does
	members, err = cli.Service(o.env, slipwayv1connect.NewMemberServiceClient)
	if !o.allTenants {
		tenant = o.env.Tenant
	}
	return members, tenant, err
}

// user returns the argument, which must be given unless --group is.
func (o *options) user(args []string) (string, error) {
	switch {
	case len(args) == 1 && o.group == "":
		return args[0], nil
	case len(args) == 0 && o.group != "":
		return "", nil
	}
	return "", cli.Usagef("name either a user, or a group with --group")
}

func name(b *pb.RoleBinding) string { return cmp.Or(b.GetUser(), b.GetGroup()) }

func addCommand(o *options) *cobra.Command {
	var role string
	cmd := &cobra.Command{
		Use:   "add [USER]",
		Short: "Give a user or a group a role, or change the role",
		Example: `  slipway member add alice --tenant shop --role admin
  slipway member add --group github:acme/payments --tenant shop
  slipway member add --group sso:platform --all-tenants --role admin`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			user, err := o.user(args)
			if err != nil {
				return err
			}
			members, tenant, err := o.connect()
			if err != nil {
				return err
			}
			res, err := members.SetRoleBinding(cmd.Context(), &pb.SetRoleBindingRequest{Tenant: tenant, AllTenants: o.allTenants, User: user, Group: o.group, Role: role})
			if err != nil {
				return err
			}
			b := res.GetBinding()
			return o.env.Print(b, name(b), o.env.Line("%s has the role %s in %s", render.OneLine(name(b)), b.GetRole(), cmp.Or(b.GetTenant(), "all tenants")))
		},
	}
	cmd.Flags().StringVar(&o.group, "group", "", "add the group `PROVIDER:GROUP` instead of a user")
	cmd.Flags().StringVar(&role, "role", "member", "give `ROLE`: viewer, member or admin")
	return cmd
}

func removeCommand(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm [USER]",
		Aliases: []string{"remove"},
		Short:   "Remove the role of a user or a group",
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			user, err := o.user(args)
			if err != nil {
				return err
			}
			members, tenant, err := o.connect()
			if err != nil {
				return err
			}
			req := &pb.RemoveRoleBindingRequest{Tenant: tenant, AllTenants: o.allTenants, User: user, Group: o.group}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveRoleBinding{RemoveRoleBinding: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, o.env, change)
			}
			res, err := members.RemoveRoleBinding(cmd.Context(), req)
			if err != nil {
				return err
			}
			return o.env.Print(res, user+o.group, o.env.Line("removed the role of %s", user+o.group))
		},
	}
	cmd.Flags().StringVar(&o.group, "group", "", "remove the group `PROVIDER:GROUP` instead of a user")
	return previewview.WithDryRun(cmd)
}

func listCommand(o *options) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the users and groups that have a role",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			members, tenant, err := o.connect()
			if err != nil {
				return err
			}
			res, err := members.ListRoleBindings(cmd.Context(), &pb.ListRoleBindingsRequest{Tenant: tenant, AllTenants: o.allTenants})
			if err != nil {
				return err
			}
			return cli.PrintList(o.env, res, res.GetBindings(), name, func() error {
				var rows [][]string
				for _, b := range res.GetBindings() {
					kind := "user"
					if b.GetGroup() != "" {
						kind = "group"
					}
					rows = append(rows, []string{name(b), kind, b.GetRole(), cmp.Or(b.GetDisplayName(), "-"), b.GetCreatedBy(), render.Ago(b.GetCreatedAt(), time.Now())})
				}
				return render.Table(o.env.Out, []string{"MEMBER", "KIND", "ROLE", "NAME", "ADDED BY", "ADDED"}, rows)
			})
		},
	}
}
