package resourcecmd

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func typeCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("type", "Publish and list the types that service files can request",
		publishCommand(env), typeListCommand(env), typeShowCommand(env), typeRemoveCommand(env))
}

func publishCommand(env *cli.Env) *cobra.Command {
	var req pb.PublishResourceTypeRequest
	var template string
	var set []string
	cmd := &cobra.Command{
		Use:   "publish NAME",
		Short: "Create or replace a resource type from a CloudFormation template",
		Long: `Create or replace a resource type. The types sqs, dynamodb and rds-postgres come with a template.
Existing resources get a new version at their service's next deployment.`,
		Example: `  slipway resource type publish sqs
  slipway resource type publish rds-postgres --set SubnetGroup=private --set SecurityGroup=sg-0123 --limit 2
  slipway resource type publish topic --template topic.yaml --allow-tenant shop`,
		Args: cli.Exactly(1, "the name of the type"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Set, err = cli.Pairs("set", set); err != nil {
				return err
			}
			if req.GetLimit() < 1 {
				return cli.Usagef("--limit must be at least 1")
			}
			if req.Name = args[0]; template != "" {
				text, err := os.ReadFile(template)
				if err != nil {
					return cli.Usagef("cannot read the template: %v", err)
				}
				if req.Template = strings.ToValidUTF8(string(text), "\ufffd"); strings.TrimSpace(req.GetTemplate()) == "" {
					return cli.Usagef("the template %s is empty", template)
				}
			}
			resources, err := client(env)
			if err != nil {
				return err
			}
			res, err := resources.PublishResourceType(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res.GetType(), args[0], env.Line("published resource type %s", args[0]))
		},
	}
	f := cmd.Flags()
	f.StringVar(&template, "template", "", "read the CloudFormation template from this YAML or JSON `FILE`")
	f.StringArrayVar(&set, "set", nil, "fix a parameter as `NAME=VALUE`, so that service files cannot set it; ENV:NAME=VALUE replaces the value in one environment; repeatable")
	f.Int32Var(&req.Limit, "limit", 10, "let each tenant have `N` resources of the type")
	f.StringSliceVar(&req.Tenants, "allow-tenant", nil, "offer the type only to the tenant with this `NAME`; repeatable")
	return cmd
}

func listTypes(cmd *cobra.Command, env *cli.Env) (*pb.ListResourceTypesResponse, error) {
	resources, err := client(env)
	if err != nil {
		return nil, err
	}
	return resources.ListResourceTypes(cmd.Context(), &pb.ListResourceTypesRequest{Tenant: env.Tenant})
}

func typeListCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the published resource types",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := listTypes(cmd, env)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetTypes(), (*pb.ResourceType).GetName, func() error {
				var rows [][]string
				for _, t := range res.GetTypes() {
					rows = append(rows, []string{t.GetName(), strconv.Itoa(int(t.GetLimit())), render.OneLine(t.GetDescription())})
				}
				return render.Table(env.Out, []string{"TYPE", "LIMIT", "DESCRIPTION"}, rows)
			})
		},
	}
}

func typeShowCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "show NAME",
		Short:   "Show a type's parameters, variables and permissions",
		Example: `  slipway resource type show sqs`,
		Args:    cli.Exactly(1, "the name of a type"),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := listTypes(cmd, env)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(res.GetTypes(), func(t *pb.ResourceType) bool { return t.GetName() == args[0] })
			if i < 0 {
				return ci.Errorf(ci.NotFound, "there is no resource type %q; see `slipway resource type ls`", args[0])
			}
			t := res.GetTypes()[i]
			return env.Print(t, t.GetName(), func() error { return printType(env, t) })
		},
	}
}

func printType(env *cli.Env, t *pb.ResourceType) error {
	var variables []string
	for _, output := range t.GetOutputs() {
		variables = append(variables, service.OutputVariable("name", output))
	}
	serviceview.Fields(env.Out, "Type", t.GetName(), "Description", render.OneLine(t.GetDescription()),
		"Limit", fmt.Sprintf("%d for each tenant", t.GetLimit()), "Tenants", strings.Join(t.GetTenants(), ", "),
		"Variables", strings.Join(variables, ", "), "Actions", strings.Join(t.GetActions(), ", "))
	printValues(env, "Fixed parameters", t.GetSet())
	if len(t.GetParams()) == 0 {
		return nil
	}
	bound := func(f *float64) string {
		if f == nil {
			return ""
		}
		return strconv.FormatFloat(*f, 'f', -1, 64)
	}
	var rows [][]string
	for _, p := range t.GetParams() {
		values, value := strings.Join(p.GetValues(), ", "), "(required)"
		if p.Min != nil || p.Max != nil {
			values = cmp.Or(values, bound(p.Min)+".."+bound(p.Max))
		}
		if p.Default != nil {
			value = cmp.Or(p.GetDefault(), `""`)
		}
		rows = append(rows, []string{p.GetName(), render.OneLine(value), render.OneLine(values), render.OneLine(p.GetDescription())})
	}
	fmt.Fprintln(env.Out)
	return render.Table(env.Out, []string{"PARAMETER", "DEFAULT", "VALUES", "DESCRIPTION"}, rows)
}

func typeRemoveCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Withdraw a type that has no resources",
		Example: `  slipway resource type rm sqs`,
		Args:    cli.Exactly(1, "the name of a type"),
		RunE: func(cmd *cobra.Command, args []string) error {
			resources, err := client(env)
			if err != nil {
				return err
			}
			res, err := resources.RemoveResourceType(cmd.Context(), &pb.RemoveResourceTypeRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("removed resource type %s", args[0]))
		},
	}
}
