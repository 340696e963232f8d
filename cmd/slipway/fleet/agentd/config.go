package agentd

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/fleet/host"
	"github.com/slipway-ci/slipway/agent/fleet/notice"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
)

const (
	agentFile = "agent.yaml"
	// CredentialsFile holds the node credentials, in the data directory.
	CredentialsFile = "kit.json"
	agentLimit      = 1 << 30 // log_limit, as in dev
)

// agentData returns the data directory of an agent if no flag or file names one.
func agentData() string {
	dir := os.Getenv(settings.Variable("data_dir"))
	if dir != "" {
		return dir
	}
	if os.Getuid() == 0 {
		return "/var/lib/slipway/agent"
	}
	return filepath.Join(localfile.XDG("XDG_STATE_HOME", ".local/state"), "slipway", "agent")
}

// Load reads an agent's settings from file, or else from agent.yaml in the data directory, if that exists.
func Load(file, data string, set []string) (*Settings, error) {
	s := &Settings{WarmNetworks: 8, PrivateEngines: true, LogLimit: agentLimit, LogLevel: "info", LogFormat: "text"}
	from := settings.Source{File: file, Env: os.Environ(), Set: set}
	if file == "" {
		dir := cmp.Or(data, agentData())
		from.File, from.Optional = filepath.Join(dir, agentFile), true
	}
	if err := settings.Load(from, s); err != nil {
		return nil, err
	}
	if data != "" {
		s.DataDir = data
	}
	if s.DataDir == "" && file != "" && filepath.Base(file) == agentFile {
		if _, err := os.Stat(filepath.Join(filepath.Dir(file), CredentialsFile)); err == nil {
			s.DataDir = filepath.Dir(file)
		}
	}
	s.DataDir = cmp.Or(s.DataDir, agentData())
	dir, err := filepath.Abs(s.DataDir)
	if err != nil {
		return nil, fmt.Errorf("cannot use %q as data directory: %w", s.DataDir, err)
	}
	s.DataDir = dir
	return s, nil
}

// Config converts the settings to an agent's configuration. The caller adds the identity and the cluster.
func (s *Settings) Config() (agent.Config, error) {
	if err := s.check(); err != nil {
		return agent.Config{}, err
	}
	cpu, err := settings.Millis(s.Capacity.CPU)
	if err != nil {
		return agent.Config{}, ci.FieldErrorf(ci.Invalid, "capacity.cpu", "cannot use capacity.cpu: %w", err)
	}
	if s.Slots < 0 {
		return agent.Config{}, ci.FieldErrorf(ci.Invalid, "slots", "cannot run %d steps concurrently: slots must be 1 or more, or omitted for one per core", s.Slots)
	}
	caps := map[disk.Kind]int64{}
	for kind, limit := range s.Disk.Caps {
		if !slices.Contains(disk.Kinds, disk.Kind(kind)) {
			return agent.Config{}, ci.FieldErrorf(ci.Invalid, "disk.caps", "cannot limit %q: the keys of disk.caps are %v", kind, disk.Kinds)
		}
		caps[disk.Kind(kind)] = int64(limit)
	}
	warm := s.WarmNetworks
	if warm == 0 {
		warm = -1
	}
	switch s.Reclaim {
	case "", "pulled", "used", "all":
	default:
		return agent.Config{}, ci.FieldErrorf(ci.Invalid, "reclaim", "cannot reclaim %q: use pulled, used or all", s.Reclaim)
	}
	if s.MaxSteps < 0 || s.ExitWhenIdle < 0 || s.MaxUptime < 0 {
		return agent.Config{}, ci.FieldErrorf(ci.Invalid, "max_steps", "max_steps, exit_when_idle and max_uptime must be more than 0, or omitted for no limit")
	}
	subnets, err := netip.ParsePrefix(s.ServiceSubnets)
	if err != nil && s.ServiceSubnets != "" {
		return agent.Config{}, ci.FieldErrorf(ci.Invalid, "service_subnets", "invalid service_subnets %q: use an IPv4 network such as 10.212.0.0/14", s.ServiceSubnets)
	}
	ec2, err := s.ec2()
	if err != nil {
		return agent.Config{}, err
	}
	proxy, err := s.Proxy.parse()
	if err != nil {
		return agent.Config{}, err
	}
	if err := otlp.Receiver(s.OTLP).Check(); err != nil {
		return agent.Config{}, err
	}
	return agent.Config{
		Life:   agent.Life{Idle: s.ExitWhenIdle, Uptime: s.MaxUptime, Steps: s.MaxSteps},
		Notice: notice.Config{File: s.Notice.File, Command: s.Notice.Command, EC2: ec2},
		Dir:    s.DataDir, RuntimeDir: s.RuntimeDir, Name: s.Name, Zone: s.Zone, Queues: s.Queues, Tags: s.Tags, Executors: s.Executors, Slots: s.Slots,
		Capacity: ci.Resources{MilliCPU: cpu, Memory: int64(s.Capacity.Memory), Disk: int64(s.Capacity.Disk)},
		StepEnv:  s.StepEnv, ServiceSubnets: subnets, Temporary: s.Temporary,
		Disk: agent.DiskMarks{
			Start: s.Disk.Start, Hard: s.Disk.Hard, Refuse: s.Disk.Refuse,
			MinFree: int64(s.Disk.MinFree), Roomy: int64(s.Disk.Roomy), Fresh: s.Disk.Fresh, Caps: caps,
		},
		Reclaim: s.Reclaim, WarmNetworks: warm, LogLimit: int64(s.LogLimit), LogSpool: int64(s.LogSpool), UploadDeadline: s.UploadDeadline, DockerHost: s.DockerHost,
		NoPrivateEngines: !s.PrivateEngines, PrivateEngineIdle: s.PrivateEngineIdle, GuardMetadata: !s.AllowInstanceMetadata,
		GossipBind: s.Gossip.Listen, GossipAdvertise: s.Gossip.Advertise, Proxy: proxy,
		Coordinators: s.Coordinators, Seeds: func() []string { return s.Seeds },
		HealthCommand: s.HealthCommand, HealthInterval: s.HealthInterval, HealthTimeout: s.HealthTimeout,
		OTLPEndpoint: s.OTLP.Endpoint, OTLPHeaders: s.OTLP.Headers,
	}, nil
}

// check validates the addresses and the network settings.
func (s *Settings) check() error {
	for key, addrs := range map[string][]string{
		"gossip.listen": {s.Gossip.Listen}, "gossip.advertise": {s.Gossip.Advertise}, "seeds": s.Seeds, "coordinators": s.Coordinators,
	} {
		for _, addr := range addrs {
			if _, _, err := net.SplitHostPort(addr); err != nil && addr != "" {
				return ci.FieldErrorf(ci.Invalid, key, "cannot use %s %q: it must look like HOST:PORT", key, addr)
			}
		}
	}
	return hostnet.Settings(s.Network).Check()
}

// ec2 returns the URL of the EC2 metadata service to poll for termination notices, or "" for none.
func (s *Settings) ec2() (string, error) {
	url := cmp.Or(s.Notice.EC2URL, notice.EC2URL)
	switch s.Notice.EC2 {
	case "on":
		return url, nil
	case "off":
		return "", nil
	case "", "auto":
		if host.OnEC2() {
			return url, nil
		}
		return "", nil
	default:
		return "", ci.FieldErrorf(ci.Invalid, "notice.ec2", "invalid notice.ec2 %q: use on, off or auto", s.Notice.EC2)
	}
}
