package actionscmd

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/spec"
)

// placement has the flags that choose the agents and resources of jobs.
type placement struct {
	queue        string
	tags         []string
	cpu, pids    float64
	memory, disk string
}

func (p *placement) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&p.queue, "queue", "", "`QUEUE` of the agents that run the jobs")
	f.StringArrayVar(&p.tags, "tag", nil, "`KEY=VALUE` that an agent must have; repeatable")
	f.Float64Var(&p.cpu, "cpu", 0, "give each job `N` CPUs")
	f.StringVar(&p.memory, "memory", "", "`SIZE` of each job's memory")
	f.StringVar(&p.disk, "disk", "", "`SIZE` of each job's disk")
	f.Float64Var(&p.pids, "pids", 0, "limit each job to `N` processes")
}

func (p *placement) parse() (tags map[string]string, _ *pb.Resources, err error) {
	resources := &pb.Resources{Cpu: p.cpu, Pids: p.pids}
	tags, err = cli.Pairs("--tag", p.tags)
	if err != nil {
		return nil, nil, err
	}
	resources.Memory, err = size("--memory", p.memory)
	if err != nil {
		return nil, nil, err
	}
	resources.Disk, err = size("--disk", p.disk)
	return tags, resources, err
}

func size(flag, text string) (float64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := spec.ParseSize(text)
	if err != nil {
		return 0, cli.Usagef("%s: %v", flag, err)
	}
	return float64(n), nil
}
