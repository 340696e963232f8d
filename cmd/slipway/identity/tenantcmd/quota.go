package tenantcmd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// maxCPU keeps --cpu within what milli-CPUs can count.
const maxCPU = 1e9

// limitFlags are the flags that change a quota.
type limitFlags struct {
	set             *pflag.FlagSet
	running, queued int32
	cpu             float64
	memory, images  string
	stepTime        time.Duration
}

func addLimitFlags(f *pflag.FlagSet) *limitFlags {
	l := &limitFlags{set: f}
	f.Int32Var(&l.running, "max-running", 0, "run at most `N` steps concurrently; 0 is unlimited")
	f.Float64Var(&l.cpu, "cpu", 0, "let steps and services request at most `N` CPUs together; 0 is unlimited")
	f.StringVar(&l.memory, "memory", "", "let steps and services request at most `SIZE` of memory together, such as 32Gi; 0 is unlimited")
	f.Int32Var(&l.queued, "max-queued", 0, "allow at most `N` queued steps and refuse runs that would exceed it; 0 restores the default")
	f.StringVar(&l.images, "images", "", "keep at most `SIZE` of images in the registry, such as 50Gi; 0 restores the default")
	f.DurationVar(&l.stepTime, "max-step-time", 0, "stop a step after `DURATION`, such as 6h, whatever its workflow says; 0 is unlimited")
	return l
}

func (l *limitFlags) changed(names ...string) bool { return slices.ContainsFunc(names, l.set.Changed) }

// apply overwrites the limits whose flags were given.
func (l *limitFlags) apply(q *pb.Quota) (err error) {
	if l.changed("max-running") {
		q.RunningSteps = l.running
	}
	if l.changed("max-queued") {
		q.QueuedSteps = l.queued
	}
	if l.changed("max-step-time") {
		if l.stepTime != 0 && l.stepTime < time.Second {
			return cli.Usagef("cannot use --max-step-time %s: it must be at least 1s, or 0 for unlimited", l.stepTime)
		}
		q.MaxStepSeconds = new(l.stepTime.Seconds())
	}
	if l.changed("cpu") {
		if l.cpu != 0 && !(l.cpu >= 0.001 && l.cpu <= maxCPU) {
			return cli.Usagef("cannot use --cpu %v: it must be at least 0.001, or 0 for unlimited", l.cpu)
		}
		q.CpuMillis = int64(math.Round(l.cpu * 1000))
	}
	if l.memory == "0" {
		q.MemoryBytes = 0
	} else if l.changed("memory") {
		if q.MemoryBytes, err = spec.ParseSize(l.memory); err != nil || q.GetMemoryBytes() < 1<<20 {
			return cli.Usagef("cannot use --memory %q: it must look like 512Mi or 32Gi, or be 0 for unlimited", l.memory)
		}
	}
	return nil
}

func stepTimeCell(q *pb.Quota) string {
	if q.GetMaxStepSeconds() == 0 {
		return "unlimited"
	}
	return render.Duration(time.Duration(q.GetMaxStepSeconds()) * time.Second)
}

// cells renders a quota in the order of resourceNames.
func cells(q *pb.Quota, zero string) []string {
	out := []string{
		strconv.Itoa(int(q.GetRunningSteps())), strconv.FormatFloat(float64(q.GetCpuMillis())/1000, 'f', -1, 64),
		ci.Size(q.GetMemoryBytes()), strconv.Itoa(int(q.GetQueuedSteps())),
	}
	for i, n := range []int64{int64(q.GetRunningSteps()), q.GetCpuMillis(), q.GetMemoryBytes()} {
		if n == 0 {
			out[i] = zero
		}
	}
	return out
}

var resourceNames = []string{"running steps", "CPU", "memory", "queued steps"}

func quotaCommand(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quota TENANT",
		Short: "Show or change a tenant's quota",
		Long:  `Show a tenant's limits and usage. Each flag changes one limit and leaves the others.`,
		Example: `  slipway tenant quota shop
  slipway tenant quota shop --max-running 20 --cpu 40 --memory 80Gi`,
		Args: cli.Exactly(1, "a tenant"),
	}
	limits := addLimitFlags(cmd.Flags())
	var data dataQuotas
	cmd.Flags().StringVar(&data.retained, "retained", "", "keep at most `SIZE` of replaced volumes on the hosts; 0 restores the default")
	cmd.Flags().StringVar(&data.backups, "backups", "", "keep at most `SIZE` of backups in the bucket, such as 200Gi; 0 restores the default")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		change := limits.changed("max-running", "cpu", "memory", "max-step-time")
		if limits.changed("backups", "retained") {
			set, kept, err := limits.setDataQuotas(cmd.Context(), env, args[0], &data)
			if err != nil {
				return err
			}
			if !change && !limits.changed("max-queued", "images") {
				return env.Print(set, args[0], env.Line("tenant %s can keep %s", args[0], kept))
			}
		}
		if limits.changed("images") {
			if err := limits.apply(&pb.Quota{}); err != nil { // a wrong flag must change nothing
				return err
			}
			set, err := limits.setImageQuota(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			if !change && !limits.changed("max-queued") {
				size := ci.Size(set.GetQuotaBytes())
				return env.Print(set, set.GetTenant(), env.Line("tenant %s can keep %s of images", set.GetTenant(), size))
			}
		}
		if !change && limits.changed("max-queued") {
			return setMaxQueued(cmd.Context(), env, args[0], limits.queued)
		}
		tenants, err := cli.Service(env, slipwayv1connect.NewTenantServiceClient)
		if err != nil {
			return err
		}
		res, err := tenants.GetQuota(cmd.Context(), &pb.GetQuotaRequest{Tenant: args[0]})
		if err != nil {
			return err
		}
		if change {
			if err := limits.apply(res.GetLimit()); err != nil {
				return err
			}
			set, err := tenants.SetQuota(cmd.Context(), &pb.SetQuotaRequest{Tenant: args[0], Limit: res.GetLimit()})
			if err != nil {
				return err
			}
			res.Limit = set.GetLimit()
		}
		return env.Print(res, res.GetTenant(), func() error {
			var rows [][]string
			used, limit := cells(res.GetUsed(), "0"), cells(res.GetLimit(), "unlimited")
			for i, name := range resourceNames {
				rows = append(rows, []string{name, used[i], limit[i]})
			}
			rows = append(rows, imageRow(cmd.Context(), env, args[0]))
			rows = append(rows, backupRows(cmd.Context(), env, args[0])...)
			rows = append(rows, []string{"step time", "-", stepTimeCell(res.GetLimit())})
			return render.Table(env.Out, []string{"RESOURCE", "USED", "LIMIT"}, rows)
		})
	}
	return cmd
}

// setMaxQueued uses the call that every version of the server has.
func setMaxQueued(ctx context.Context, env *cli.Env, tenant string, n int32) error {
	ids, err := env.Identities()
	if err != nil {
		return err
	}
	res, err := ids.SetTenantQuota(ctx, &pb.SetTenantQuotaRequest{Tenant: tenant, MaxQueued: n})
	if err != nil {
		return err
	}
	return printTenant(env, res.GetTenant(), "has a new quota")
}

func templateCommand(env *cli.Env) *cobra.Command {
	var given pb.TenantTemplate
	var off bool
	cmd := &cobra.Command{
		Use:   "template",
		Short: "Show or change which groups can create tenants, and with what quota",
		Long: `Show the template of self-service tenants. Each flag changes one setting and leaves the
others. Existing tenants keep their quotas.`,
		Example: `  slipway tenant template --group sso:developers --max-running 10 --cpu 16 --memory 32Gi`,
		Args:    cli.AtMost(0),
	}
	f := cmd.Flags()
	limits := addLimitFlags(f)
	f.StringArrayVar(&given.Groups, "group", nil, "let members of `PROVIDER:GROUP` create tenants (repeatable; replaces the list)")
	f.BoolVar(&off, "off", false, "turn self-service off by clearing the groups")
	f.Int32Var(&given.TenantsPerUser, "tenants-per-user", 0, "let each user create at most `N` tenants (default 3)")
	f.BoolVar(&given.OwnAgents, "own-agents", false, "let the admins of self-service tenants join agents to their own pools")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if off && len(given.GetGroups()) > 0 {
			return cli.Usagef("--off clears the groups, so it cannot go with --group")
		}
		tenants, err := cli.Service(env, slipwayv1connect.NewTenantServiceClient)
		if err != nil {
			return err
		}
		res, err := tenants.GetTenantTemplate(cmd.Context(), &pb.GetTenantTemplateRequest{})
		if err != nil {
			return err
		}
		t := res.GetTemplate()
		if off || limits.changed("group") {
			t.Groups = given.GetGroups()
		}
		if limits.changed("tenants-per-user") {
			t.TenantsPerUser = given.GetTenantsPerUser()
		}
		if limits.changed("own-agents") {
			t.OwnAgents = given.GetOwnAgents()
		}
		if err := limits.apply(t.GetQuota()); err != nil {
			return err
		}
		if limits.changed("images") {
			if t.ImageQuotaBytes, err = limits.imageBytes(); err != nil {
				return err
			}
		}
		if off || limits.changed("group", "tenants-per-user", "own-agents", "max-running", "cpu", "memory", "max-queued", "images", "max-step-time") {
			set, err := tenants.SetTenantTemplate(cmd.Context(), &pb.SetTenantTemplateRequest{Template: t})
			if err != nil {
				return err
			}
			t = set.GetTemplate()
		}
		return env.Print(t, "template", func() error { return printTemplate(env, t) })
	}
	return cmd
}

func printTemplate(env *cli.Env, t *pb.TenantTemplate) error {
	groups := strings.Join(t.GetGroups(), ", ")
	if groups == "" {
		groups = "-"
	}
	rows := [][]string{{"groups", groups}, {"tenants per user", fmt.Sprint(t.GetTenantsPerUser())}, {"own agents", fmt.Sprint(t.GetOwnAgents())}}
	limit := cells(t.GetQuota(), "unlimited")
	if t.GetQuota().GetQueuedSteps() == 0 {
		limit[len(limit)-1] = "default"
	}
	for i, name := range resourceNames {
		rows = append(rows, []string{name, limit[i]})
	}
	images := "default"
	if t.GetImageQuotaBytes() > 0 {
		images = ci.Size(t.GetImageQuotaBytes())
	}
	rows = append(rows, []string{"images", images}, []string{"step time", stepTimeCell(t.GetQuota())})
	return render.Table(env.Out, []string{"SETTING", "VALUE"}, rows)
}
