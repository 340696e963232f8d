package spec

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/cron"
)

const defaultJobTimeout = time.Hour

var (
	processKeys = keySet{
		what:  "a process",
		known: words(`command args workdir user env secrets files temporary resources shm stop replicas autoscale health update`),
		hints: processHints("schedule tz timeout", "it belongs in an entry of jobs"),
	}
	jobKeys = keySet{
		what:  "a job",
		known: words(`command args workdir user env secrets files temporary resources shm stop schedule tz timeout`),
		hints: processHints("replicas autoscale health update", "a job runs one container, until it exits"),
	}
	processUpdateKeys = keySet{what: "the update of a process", known: words(`order max_parallel`)}
	processStopKeys   = keySet{what: "the stop of a process or job", known: words(`signal grace`)}

	// reservedProcesses are the names that logs and commands use for other containers.
	reservedProcesses = []string{service.MainProcess, service.OneOff, "before"}
)

func processHints(keys, hint string) map[string]string {
	hints := map[string]string{
		"cron": "did you mean schedule?", "timezone": "did you mean tz?", "run": "did you mean command?",
		"cpu": "it belongs in resources", "memory": "it belongs in resources",
		"image": "processes and jobs run the image of deploy; another image needs a service of its own",
	}
	for _, key := range words("port protocol public hosts public_port volumes before") {
		hints[key] = "only deploy has traffic, volumes and before"
	}
	for _, key := range words(keys) {
		hints[key] = hint
	}
	return hints
}

// processDraft is an entry of processes or jobs. Its Config holds only what the entry sets.
type processDraft struct {
	*draft
	job                bool
	key                *yaml.Node
	schedule, timezone string
	timeout            time.Duration
}

// processReader reads processes and jobs.
type processReader struct{ *serviceReader }

// read merges the entries of a file or an environment over the inherited ones, by name and then key by key.
func (r processReader) read(m *mapping, d *draft) {
	for _, section := range words("processes jobs") {
		n, job := m.at(section), section == "jobs"
		if n == nil {
			continue
		}
		d.mark(section, m.keys[section])
		inherited := d.processes
		d.processes = map[string]*processDraft{}
		if maps.Copy(d.processes, inherited); isNone(n) {
			maps.DeleteFunc(d.processes, func(_ string, p *processDraft) bool { return p.job == job })
			continue
		}
		entries := r.pairs(n, section)
		if entries == nil {
			continue
		}
		if len(entries.list) > service.MaxProcesses {
			r.errorf(n, codeLimit, "", "%s has more than %d entries", section, service.MaxProcesses)
			continue
		}
		for _, name := range entries.list {
			r.entry(entries.keys[name], entries.vals[name], job, d)
		}
	}
}

func (r processReader) entry(key, n *yaml.Node, job bool, d *draft) {
	what, keys := "process", processKeys
	if job {
		what, keys = "job", jobKeys
	}
	name, ok := r.label(key, what)
	p, old := &processDraft{draft: newDraft(), job: job, key: key, timeout: defaultJobTimeout}, d.processes[name]
	switch {
	case !ok:
		return
	case slices.Contains(reservedProcesses, name):
		r.errorf(key, codeValue, "choose another name", "a %s cannot be called %s", what, name)
		return
	case old != nil && old.job != job:
		r.errorf(key, codeDuplicate, "choose another name", "%s is the name of both a process and a job", name)
		return
	case isNone(n) && old == nil:
		r.errorf(key, codeValue, r.suggestion(name, slices.Sorted(maps.Keys(d.processes))), "there is no %s %s to turn off", what, name)
		return
	case isNone(n):
		delete(d.processes, name)
		return
	case old != nil:
		*p = *old
		p.draft = old.clone()
	}
	p.name, d.processes[name] = d.name, p
	if n.Kind != yaml.MappingNode && !isNull(n) { // as in a Procfile
		p.mark("command", key)
		p.Config.Command = r.commandLine(n, "command")
	} else if !isNull(n) {
		r.settings(r.mapping(n, keys), p)
	}
}

func (r processReader) settings(m *mapping, p *processDraft) {
	shared := *m
	shared.list = slices.DeleteFunc(slices.Clone(m.list), func(key string) bool { return key == "update" || key == "stop" })
	r.config(&shared, p.draft)
	if v := m.at("update"); v != nil {
		r.update(r.mapping(v, processUpdateKeys), p.draft)
	}
	if v := m.at("stop"); v != nil {
		r.stop(r.mapping(v, processStopKeys), &p.Config.Stop)
	}
	if r.wait(m, "timeout", time.Second, &p.timeout); m.has("timeout") && p.timeout > service.MaxJobTimeout {
		r.errorf(m.at("timeout"), codeLimit, "use a process for work that does not end", "timeout must be at most 168h")
	}
	if v := m.at("tz"); v != nil {
		p.mark("tz", m.keys["tz"])
		p.timezone, _ = r.brief(v, "tz", MaxName)
		if _, err := cron.Zone(p.timezone); err != nil {
			r.errorf(v, codeValue, "as in UTC or Europe/Berlin", "tz: %s", err)
		}
	}
	v := m.at("schedule")
	if v == nil {
		return
	}
	if p.schedule = ""; isNone(v) {
		return
	}
	if text, ok := r.text(v, "schedule"); ok {
		p.schedule = cron.Normalize(strings.TrimSpace(text))
		if _, err := cron.ParseTimer(p.schedule, "", ""); err != nil {
			r.errorf(v, codeValue, `as in "0 3 * * *" or "@every 30s"`, "schedule: %s", err)
		}
	}
}

// settle stores the processes and jobs in the configuration of an environment.
func (r processReader) settle(d *draft) {
	c := &d.Config
	r.checkContainer(d, c.Volumes)
	for _, name := range slices.Sorted(maps.Keys(d.processes)) {
		p := d.processes[name]
		own := p.clone()
		own.name = d.name
		r.checkContainer(own, nil)
		s := &own.Config
		if len(s.Command)+len(s.Args) == 0 && !own.invalid["command"] && !own.invalid["args"] {
			r.errorf(p.key, codeMissing, "add command, or args for the image's entrypoint", "%s has no command", name)
		}
		out := service.Process{
			Name: name, Command: s.Command, Args: s.Args, Workdir: s.Workdir, User: s.User, Resources: s.Resources, Shm: s.Shm,
			Env: nilIfEmpty(s.Env), Secrets: nilIfEmpty(s.Secrets), Composed: s.Composed, Files: s.Files,
			Stop: service.Stop{Signal: s.Stop.Signal, Grace: s.Stop.Grace}, Temporary: s.Temporary,
		}
		if p.job {
			if own.own("tz") && (p.schedule == "" || strings.HasPrefix(p.schedule, "@every")) {
				r.errorf(own.set["tz"].node, codeValue, "remove it", "tz has no effect without a cron expression in schedule")
			}
			out.Schedule, out.Timezone, out.Timeout = p.schedule, p.timezone, p.timeout
			c.Jobs = append(c.Jobs, out)
			continue
		}
		if h := &s.Health; (h.HTTP != "" || h.TCP) && h.Port == 0 && !own.invalid["health"] {
			r.errorf(own.set["health.check"].node, codeMissing, "as in health: { http: /healthz, port: 9000 }", "this health check needs a port")
		}
		r.settleHealth(own)
		own.Sandbox, s.Resources.MilliCPU = d.Sandbox, cmp.Or(s.Resources.MilliCPU, c.Resources.MilliCPU) // for the checks
		r.settleAutoscale(own)
		out.Autoscale = s.Autoscale
		out.Replicas, out.Health, out.StopFirst, out.MaxParallel = s.Replicas, s.Health, s.Update.StopFirst, s.Update.MaxParallel
		if d.Sandbox != nil && !own.own("replicas") {
			out.Replicas = min(out.Replicas, 1)
		}
		c.Processes = append(c.Processes, out)
	}
	if len(c.Processes) > service.MaxProcesses || len(c.Jobs) > service.MaxJobs {
		r.errorf(d.blame("processes", "jobs"), codeLimit, "", "an environment has at most %d processes and %d jobs",
			service.MaxProcesses, service.MaxJobs)
	}
}

func nilIfEmpty(m map[string]string) map[string]string {
	if len(m) == 0 {
		return nil
	}
	return m
}
