package agentcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/poolcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "show AGENT",
		Short: "Show an agent's health, load and recent work",
		Long: `Show an agent by name or ID: its health, the host's real CPU, memory and disk use beside the
reservations, its steps and instances, its recent attempts, and what a drain would move.
The work of other tenants is only counted.`,
		Args: cli.Exactly(1, "an agent"),
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := inspect(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			if env.Output == "table" || env.Output == "name" {
				return env.Print(h.agent, h.agent.GetName(), func() error { return h.print(cmd.Context(), env) })
			}
			raw, err := h.json()
			if err != nil {
				return err
			}
			return env.PrintRaw(raw)
		},
	}
}

// host is all that `agent show` prints.
type host struct {
	agent   *pb.Agent
	details *pb.InspectAgentResponse
	usage   *pb.GetAgentUsageResponse
}

func inspect(ctx context.Context, env *cli.Env, name string) (*host, error) {
	fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
	if err != nil {
		return nil, err
	}
	details, err := fleet.InspectAgent(ctx, &pb.InspectAgentRequest{Agent: name})
	if err != nil {
		return nil, err
	}
	usage, err := fleet.GetAgentUsage(ctx, &pb.GetAgentUsageRequest{Agent: details.GetAgent().GetId()})
	if err != nil {
		usage = &pb.GetAgentUsageResponse{Problem: err.Error()}
	}
	h := &host{agent: details.GetAgent(), details: details, usage: usage}
	details.Agent = nil // printed once
	return h, nil
}

// json returns the agent's object, which scripts already read, with the further fields "details" and "host".
func (h *host) json() ([]byte, error) {
	agent, err := cli.ToJSON(h.agent)
	if err != nil {
		return nil, err
	}
	details, err := cli.ToJSON(h.details)
	if err != nil {
		return nil, err
	}
	usage, err := cli.ToJSON(h.usage)
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, `%s,"details":%s,"host":%s}`, agent[:len(agent)-1], details, usage), nil
}

func (h *host) print(ctx context.Context, env *cli.Env) error {
	h.printAgent(env)
	h.printCounts(env)
	volumes, err := volumesOn(ctx, env, h.agent)
	if err != nil {
		return err
	}
	err = cmp.Or(h.printUsage(env), h.printInstances(env), h.printRecent(env))
	if err != nil {
		return err
	}
	if len(volumes) > 0 {
		fmt.Fprintln(env.Out)
		err = serviceview.Volumes(env, volumes)
	}
	if err != nil || len(h.details.GetDrain().GetEffects()) == 0 {
		return err
	}
	fmt.Fprintln(env.Out, "\nIn a drain:")
	return printPlans(env, []*pb.DrainPlan{h.details.GetDrain()})
}

func (h *host) printAgent(env *cli.Env) {
	a := h.agent
	st := env.Style(env.Out)
	now := time.Now()
	fmt.Fprintf(env.Out, "agent     %s (%s)\nstate     %s, seen %s\n", st.Bold(a.GetName()), a.GetId(), st.State(a.GetState()), render.Ago(a.GetSeenAt(), now))
	printHealth(env, a, now)
	fmt.Fprintf(env.Out, "version   %s\n", a.GetVersion())
	fmt.Fprintf(env.Out, "pool      %s, for %s\n", a.GetPool(), poolcmd.Audience(&pb.Pool{Tenant: a.GetTenant(), Shared: a.GetTenant() == ""}))
	if a.GetTemporary() {
		fmt.Fprintln(env.Out, "host      temporary: it gets no new volume")
	}
	if a.GetDrain() != nil {
		fmt.Fprintf(env.Out, "drained   %s\n", render.OneLine(drainText(a.GetDrain(), now)))
	}
	if a.GetRefuses() != "" && a.GetHealth().GetSource() != "agent" {
		fmt.Fprintf(env.Out, "refuses   new steps: %s\n", render.OneLine(a.GetRefuses()))
	}
	fmt.Fprintf(env.Out, "queues    %s\nexecutors %s\n", strings.Join(a.GetQueues(), ", "), strings.Join(a.GetExecutors(), ", "))
	fmt.Fprintf(env.Out, "capacity  %.1f cores, %s, %s\n",
		a.GetCapacity().GetCpu(), render.Size(a.GetCapacity().GetMemory()), render.Count(a.GetSlots(), "step"))
	for _, k := range slices.Sorted(maps.Keys(a.GetTags())) {
		fmt.Fprintf(env.Out, "tag       %s\n", render.OneLine(k+"="+a.GetTags()[k]))
	}
	for _, ref := range a.GetAttempts() {
		fmt.Fprintf(env.Out, "runs      %s\n", ref)
	}
}

func printHealth(env *cli.Env, a *pb.Agent, now time.Time) {
	health := a.GetHealth()
	if health != nil {
		fmt.Fprintf(env.Out, "cause     %s\n", render.OneLine(health.GetCause()))
	}
	if health.GetDetail() != "" {
		fmt.Fprintf(env.Out, "error     %s\n", render.OneLine(health.GetDetail()))
	}
	if health.GetNextCheck() != nil {
		wait := max(health.GetNextCheck().AsTime().Sub(now), 0).Round(time.Second)
		fmt.Fprintf(env.Out, "withdrawn %s; next check in %s, or return it now: slipway agent resume %s\n", render.Ago(health.GetSince(), now), wait, a.GetName())
	}
	for _, warning := range a.GetWarnings() {
		fmt.Fprintf(env.Out, "warning   %s\n", render.OneLine(warning))
	}
}

func (h *host) printCounts(env *cli.Env) {
	if h.details.GetOtherSteps() > 0 || h.details.GetOtherInstances() > 0 {
		fmt.Fprintf(env.Out, "others    %s and %s of other tenants\n", render.Count(h.details.GetOtherSteps(), "step"), render.Count(h.details.GetOtherInstances(), "instance"))
	}
	counts := h.details.GetCounts()
	if counts.GetFinished() == 0 {
		return
	}
	fmt.Fprintf(env.Out, "failed    %d of %s (%.0f%%)", counts.GetFailed(), render.Count(counts.GetFinished(), "recent attempt"),
		100*float64(counts.GetFailed())/float64(counts.GetFinished()))
	if counts.GetNotStarted() > 0 {
		fmt.Fprintf(env.Out, ", %d before the command started", counts.GetNotStarted())
	}
	fmt.Fprintln(env.Out)
}

func (h *host) printUsage(env *cli.Env) error {
	usage := h.usage.GetUsage()
	share := func(format func(float64) string, part, total float64) string {
		if total == 0 {
			return "-"
		}
		return format(part) + " of " + format(total)
	}
	cores := func(n float64) string { return fmt.Sprintf("%.1f", n) }
	// A second total would contradict the capacity, which includes the blocks that are reserved for root.
	disk := "-"
	if usage.GetDisk() > 0 {
		disk = fmt.Sprintf("%s, %s free", render.Size(usage.GetDiskUsed()), render.Size(usage.GetDisk()-usage.GetDiskUsed()))
	}
	reserved := h.agent.GetUsed()
	capacity := h.agent.GetCapacity()
	err := section(env, []string{"RESOURCE", "IN USE", "RESERVED"}, [][]string{
		{"CPU", share(cores, usage.GetCpusUsed(), usage.GetCpus()), share(cores, reserved.GetCpu(), capacity.GetCpu())},
		{"memory", share(render.Size, usage.GetMemoryUsed(), usage.GetMemory()), share(render.Size, reserved.GetMemory(), capacity.GetMemory())},
		{"disk", disk, share(render.Size, reserved.GetDisk(), capacity.GetDisk())},
	})
	if usage == nil {
		fmt.Fprintf(env.Out, "the real use is unknown: %s\n", render.OneLine(h.usage.GetProblem()))
	}
	return err
}

func (h *host) printInstances(env *cli.Env) error {
	var rows [][]string
	for _, in := range h.details.GetInstances() {
		rows = append(rows, []string{
			in.GetId(), path.Join(in.GetEnvironment(), in.GetService(), in.GetSandbox()), cmp.Or(in.GetProcess(), "-"), in.GetTenant(), in.GetState(),
			fmt.Sprintf("%g", in.GetReserved().GetCpu()), render.Size(in.GetReserved().GetMemory()),
		})
	}
	return section(env, []string{"INSTANCE", "SERVICE", "PROCESS", "TENANT", "STATE", "CPU", "MEMORY"}, rows)
}

func (h *host) printRecent(env *cli.Env) error {
	now := time.Now()
	var rows [][]string
	for _, at := range h.details.GetRecent() {
		rows = append(rows, []string{
			fmt.Sprintf("%s/%s#%d", cmp.Or(at.GetRunName(), at.GetRun()), at.GetStep(), at.GetNumber()), at.GetTenant(), env.Style(env.Out).State(at.GetState()),
			cmp.Or(at.GetReason(), "-"), render.Span(at.GetStartedAt(), at.GetFinishedAt(), now), render.Ago(at.GetFinishedAt(), now),
		})
	}
	return section(env, []string{"RECENT ATTEMPT", "TENANT", "STATE", "REASON", "TOOK", "FINISHED"}, rows)
}

// section prints a table after an empty line, unless it has no rows.
func section(env *cli.Env, header []string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(env.Out)
	return render.Table(env.Out, header, rows)
}
