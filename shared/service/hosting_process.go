package service

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Reserved names of processes.
const (
	// MainProcess is what users call `deploy`. Stored fields have "" for it.
	MainProcess = "deploy"
	// OneOff is the process of the containers that `slipway service run` starts.
	OneOff = "run"
)

// Limits of processes and jobs.
const (
	MaxProcesses = 20
	MaxJobs      = 20
	// MaxJobTimeout bounds a job's timeout, and is the timeout of a one-off command.
	MaxJobTimeout = 7 * 24 * time.Hour
)

// Process is an entry of `processes` or `jobs`. It holds what differs from `deploy`.
type Process struct {
	Name    string
	Command []string `json:",omitempty"`
	Args    []string `json:",omitempty"`
	// An empty Workdir or User, and a zero limit or Shm, is that of `deploy`.
	Workdir   string       `json:",omitempty"`
	User      string       `json:",omitempty"`
	Resources ci.Resources `json:",omitzero"`
	Shm       int64        `json:",omitempty"`
	// These replace the variables and files of `deploy` that have the same name or path.
	Env      map[string]string `json:",omitempty"`
	Secrets  map[string]string `json:",omitempty"`
	Composed map[string]Value  `json:",omitempty"`
	Files    []ContainerFile   `json:",omitempty"`
	Stop     Stop
	// Temporary adds to the list of `deploy`.
	Temporary []string `json:",omitempty" level:"10"`

	// These apply to an entry of `processes`.
	Replicas    int    `json:",omitempty"`
	Health      Health `json:",omitzero"`
	StopFirst   bool   `json:",omitempty"`
	MaxParallel int    `json:",omitempty"`
	// Autoscale, if it is on, decides the replicas. Replicas is then its minimum.
	Autoscale Autoscale `json:",omitzero"`

	// These apply to an entry of `jobs`. A job without a Schedule starts only manually.
	Schedule string        `json:",omitempty"`
	Timezone string        `json:",omitempty"`
	Timeout  time.Duration `json:",omitempty"`
}

// ProcessScale overrides the replicas of a process while its file has the number Configured.
type ProcessScale struct{ Replicas, Configured int }

// Process returns an entry of `processes`, or nil.
func (c *Config) Process(name string) *Process { return findProcess(c.Processes, name) }

// Job returns an entry of `jobs`, or nil.
func (c *Config) Job(name string) *Process { return findProcess(c.Jobs, name) }

func findProcess(list []Process, name string) *Process {
	if i := slices.IndexFunc(list, func(p Process) bool { return p.Name == name }); i >= 0 {
		return &list[i]
	}
	return nil
}

// For returns the configuration of the containers of a process or job, or of `deploy` for "".
// Any other name, such as OneOff, has no command and no replicas. A task's timeout is
// Update.BeforeTimeout.
func (c *Config) For(process string) Config {
	out := *c
	out.Processes, out.Jobs, out.Notify = nil, nil, nil
	if process == "" {
		return out
	}
	p := cmp.Or(c.Process(process), c.Job(process), &Process{Stop: c.Stop, Timeout: MaxJobTimeout})
	out.Before, out.Volumes, out.Hosts, out.Autoscale, out.AccessLog = nil, nil, nil, p.Autoscale, false
	out.HostPatterns, out.TLS = nil, nil
	out.Port, out.Protocol, out.Public, out.PublicPort = 0, "", false, 0
	out.Command, out.Args, out.Replicas, out.Health, out.Stop = p.Command, p.Args, p.Replicas, p.Health, p.Stop
	out.Update = Update{StopFirst: p.StopFirst, MaxParallel: p.MaxParallel, BeforeTimeout: p.Timeout}
	out.Workdir, out.User, out.Shm = cmp.Or(p.Workdir, c.Workdir), cmp.Or(p.User, c.User), cmp.Or(p.Shm, c.Shm)
	out.Resources = c.resourcesOf(p)
	out.Temporary = slices.Concat(c.Temporary, p.Temporary)
	out.Env, out.Secrets, out.Composed = inherit(c.Env, p.Env, p), inherit(c.Secrets, p.Secrets, p), inherit(c.Composed, p.Composed, p)
	out.Files = append(slices.DeleteFunc(slices.Clone(c.Files), func(f ContainerFile) bool {
		return slices.ContainsFunc(p.Files, func(own ContainerFile) bool { return own.Path == f.Path })
	}), p.Files...)
	return out
}

// inherit returns a process's own variables of one kind, and those of `deploy` that it does not set.
func inherit[V any](base, own map[string]V, p *Process) map[string]V {
	out := map[string]V{}
	for name, value := range base {
		if _, plain := p.Env[name]; !plain && p.Secrets[name] == "" && p.Composed[name] == nil {
			out[name] = value
		}
	}
	maps.Copy(out, own)
	return out
}

func (c *Config) resourcesOf(p *Process) ci.Resources {
	r := c.Resources
	r.MilliCPU, r.Memory = cmp.Or(p.Resources.MilliCPU, r.MilliCPU), cmp.Or(p.Resources.Memory, r.Memory)
	return r
}

// LargestJob returns the highest CPU limit and the highest memory limit among the jobs.
func (c *Config) LargestJob() (most ci.Resources) {
	for i := range c.Jobs {
		r := c.resourcesOf(&c.Jobs[i])
		most.MilliCPU, most.Memory = max(most.MilliCPU, r.MilliCPU), max(most.Memory, r.Memory)
	}
	return most
}

// For returns the deployment as one of its processes or jobs sees it. The result must not be stored.
func (d *Deployment) For(process string) *Deployment {
	if d == nil || process == "" {
		return d
	}
	out := *d
	out.Process, out.Config = process, d.Config.For(process)
	return &out
}

// processReplicas returns how many instances of a process should run, given the number and the rule in its file.
func (s *Service) processReplicas(name string, configured int, rule Autoscale) int {
	if scale, ok := s.ProcessScale[name]; ok && scale.Configured == configured {
		return scale.Replicas
	}
	if rule.On() {
		return rule.Clamp(s.Autoscaled[name].Replicas)
	}
	return configured
}

// ProcessResources returns what the replicas of a deployment's `processes` need together.
func (s *Service) ProcessResources(d *Deployment) (sum ci.Resources) {
	for i := range d.Config.Processes {
		p := &d.Config.Processes[i]
		n, r := int64(s.processReplicas(p.Name, p.Replicas, p.Autoscale)), d.Config.resourcesOf(p)
		sum.MilliCPU, sum.Memory = sum.MilliCPU+n*r.MilliCPU, sum.Memory+n*r.Memory
	}
	return sum
}

// IsJob reports whether the instance runs a job or a one-off command.
func (in *Instance) IsJob() bool { return in.Task && in.Process != "" }

// Healthy reports whether the instance should run and passes its check. Unlike Serves, it also holds for a process.
func (in *Instance) Healthy() bool {
	return !in.Task && in.Want == WantRun && in.Status.State == StateHealthy
}
