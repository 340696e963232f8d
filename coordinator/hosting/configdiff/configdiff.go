// Package configdiff lists the settings of deployments and compares them. Every command, page
// and comment that shows a configuration or a difference takes it from here. It is pure.
package configdiff

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Entry is one setting, under its key in the service file.
type Entry struct{ Key, Value string }

// Change is a setting that differs. A nil side does not have it.
type Change struct {
	Key      string
	From, To *string
}

// settings collects the entries of a configuration. It leaves out empty text.
type settings []Entry

func (s *settings) text(key, value string) {
	if value != "" {
		*s = append(*s, Entry{Key: key, Value: value})
	}
}

func (s *settings) number(key string, n int) {
	if n != 0 {
		s.text(key, strconv.Itoa(n))
	}
}

func (s *settings) size(key string, bytes int64) {
	if bytes%(1<<20) != 0 {
		s.text(key, strconv.FormatInt(bytes, 10))
	} else if bytes != 0 {
		s.text(key, strconv.FormatInt(bytes>>20, 10)+"Mi")
	}
}

// duration writes 2m instead of 2m0s.
func (s *settings) duration(key string, d time.Duration) {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.Replace(strings.TrimSuffix(text, "0s"), "h0m", "h", 1)
	}
	s.text(key, text)
}

func (s *settings) command(key string, args []string) {
	line, isLine := scriptshell.Line(args)
	if isLine {
		s.text(key, line)
		return
	}
	quoted := slices.Clone(args)
	for i, arg := range args {
		if arg == "" || strings.ContainsAny(arg, " \t\n\"'\\") {
			quoted[i] = strconv.Quote(arg)
		}
	}
	s.text(key, strings.Join(quoted, " "))
}

// Config lists a deployment's configuration under the keys of the service file.
// Secret versions are counted per environment, so comparisons across environments omit them.
func Config(d *service.Deployment, secretVersions bool) []Entry {
	var s settings
	c := &d.Config
	s.text("workflow", c.Workflow)
	if c.Workflow == "" {
		s.container(c)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Env)) {
		s = append(s, Entry{Key: "env." + name, Value: c.Env[name]})
	}
	pinned := func(name string, registry bool) string {
		for _, p := range d.Secrets {
			if secretVersions && p.ID.Name == name && (p.ID.Kind == ci.SecretRegistry) == registry {
				if p.ID.Kind == ci.EnvironmentSecret(d.Key.Environment) {
					return fmt.Sprintf("%s (version %d of %s)", name, p.Version, d.Key.Environment)
				}
				return fmt.Sprintf("%s (version %d)", name, p.Version)
			}
		}
		return name
	}
	for _, name := range slices.Sorted(maps.Keys(c.Secrets)) {
		s.text("secrets."+name, pinned(c.Secrets[name], false))
	}
	secret := func(name string) string { return pinned(name, false) }
	s.program(c, secret)
	s.processes(c, secret)
	for _, name := range c.Registry {
		s.text("registry_auth."+name, pinned(name, true))
	}
	for _, p := range c.Peers {
		s.text("peers."+p.Name, cmp.Or(p.URL, p.Qualified()))
	}
	if c.PeersInChange {
		s.text("peers_from", "the change's sandboxes, then "+c.PeersFrom)
	} else {
		s.text("peers_from", c.PeersFrom)
	}
	s.text("allow", strings.Join(c.Allow, ", "))
	if c.Egress != nil {
		s.text("egress", c.Egress.String())
	}
	s.data(c)
	for _, name := range c.Buckets {
		s.text("resources."+name+".type", "s3")
	}
	for _, name := range c.SharedBuckets {
		s.text("resources."+name+".shared", "true")
	}
	for _, r := range c.Stacks {
		s.text("resources."+r.Name+".type", r.Type)
		for _, name := range slices.Sorted(maps.Keys(r.Params)) {
			s = append(s, Entry{Key: "resources." + r.Name + ".params." + name, Value: r.Params[name]})
		}
	}
	return s
}

func (s *settings) before(c *service.Config) {
	switch {
	case !c.HasBefore():
		return
	case !c.Update.BeforeArgs:
		s.command("before", c.Before)
	case len(c.Before) == 0:
		s.text("before.args", "[]")
	default:
		s.command("before.args", c.Before)
	}
	s.duration("before.timeout", c.Update.BeforeTimeout)
	s.text("before.user", c.Update.BeforeUser)
	if c.Update.BeforeVolumes {
		s.text("before.volumes", "true")
	}
}

func (s *settings) container(c *service.Config) {
	s.text("replicas", strconv.Itoa(c.Replicas))
	s.text("spread", string(c.Spread))
	s.command("command", c.Command)
	s.before(c)
	s.text("user", c.User)
	if s.number("port", c.Port); c.Port != 0 {
		s.text("protocol", string(c.Protocol))
		s.text("public", strconv.FormatBool(c.Public || c.PublicPort != 0))
	}
	s.text("hosts", strings.Join(c.AllHosts(), ", "))
	s.text("tls", c.TLS.String())
	s.number("public_port", c.PublicPort)
	if cpu := c.Resources.MilliCPU; cpu != 0 {
		s.text("resources.cpu", strconv.FormatFloat(float64(cpu)/1000, 'f', -1, 64))
	}
	s.size("resources.memory", c.Resources.Memory)
	s.size("shm", c.Shm)
	for _, m := range c.Volumes {
		s.text("volumes."+m.Name, m.Path)
	}
	s.text("temporary", strings.Join(c.Temporary, ", "))

	h := &c.Health
	s.text("health.http", h.HTTP)
	s.command("health.command", h.Command)
	if h.TCP {
		s.text("health.tcp", "true")
	}
	if h.Image {
		s.text("health.image", "true")
	}
	if h.ImageTimeout != 0 {
		s.text("health.default", "also the image's HEALTHCHECK, within "+h.ImageTimeout.String())
	}
	s.number("health.port", h.Port)
	s.text("health.host", h.Host)
	for _, name := range slices.Sorted(maps.Keys(h.Headers)) {
		*s = append(*s, Entry{Key: "health.headers." + name, Value: h.Headers[name]})
	}
	var statuses []string
	for _, r := range h.Status {
		statuses = append(statuses, r.String())
	}
	s.text("health.status", strings.Join(statuses, ", "))
	s.duration("health.interval", h.Interval)
	s.duration("health.timeout", h.Timeout)
	s.duration("health.healthy_after", h.HealthyAfter)
	s.duration("health.deadline", h.Deadline)

	order := "start-first"
	if c.Exclusive() {
		order = "stop-first"
	}
	s.text("update.order", order)
	s.number("update.max_parallel", c.Update.MaxParallel)
	if s.number("update.canary", c.Update.Canary); c.Update.Canary > 0 {
		s.duration("update.canary_wait", c.Update.CanaryWait)
	}
	s.metrics(c)
	s.duration("stop.drain", c.Stop.Drain)
	s.text("stop.signal", c.Stop.Signal)
	s.duration("stop.grace", c.Stop.Grace)
}

// Compared is a deployment's release followed by its configuration.
func Compared(r *service.Release, d *service.Deployment, secretVersions bool) []Entry {
	var s settings
	s.text("release", r.Name())
	s.text("image", cmp.Or(r.Digest, r.Image))
	s.text("commit", r.Source.SHA)
	s = append(s, Config(d, secretVersions)...)
	s.contents(r, d, false)
	return s
}

// Approved is everything that an approval of a deployment covers: Compared, the release's
// artifacts, and the rules of its service file. Text that a terminal or a browser would
// hide or reorder is quoted.
func Approved(r *service.Release, d *service.Deployment) []Entry {
	s, rules := settings(Compared(r, d, true)), r.File.For(d.Key.Environment)
	s.contents(r, d, true)
	for i, in := range r.Artifacts {
		s.text("artifacts."+strconv.Itoa(i+1), in.Step)
	}
	if verify := rules.Verify; verify != nil {
		s.text("verify.workflow", verify.Workflow)
		for _, name := range slices.Sorted(maps.Keys(verify.Params)) {
			s = append(s, Entry{Key: "verify.params." + name, Value: verify.Params[name]})
		}
	}
	if a := rules.Approvals; a != nil {
		s.number("approvals.count", a.Count)
		s.text("approvals.groups", strings.Join(a.Groups, ", "))
	}
	s.text("sources", strings.Join(r.File.SourcePaths, ", "))
	s.text("upload", upload(r))
	s.text("pipeline", strings.Join(r.File.Pipeline, ", "))
	for i, e := range s {
		s[i] = Entry{Key: visible(e.Key), Value: visible(e.Value)}
	}
	return s
}

// visible quotes text that has invisible characters. It also quotes text that looks quoted,
// so that different values stay different.
func visible(text string) string {
	hidden := strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) })
	if hidden || text != strings.TrimSpace(text) || strings.HasPrefix(text, `"`) {
		return strconv.Quote(text)
	}
	return text
}

// Diff returns the changed and added entries in their order, then the removed ones.
func Diff(from, to []Entry) (changes []Change) {
	before := map[string]*string{}
	for _, e := range from {
		before[e.Key] = &e.Value
	}
	for _, e := range to {
		if old := before[e.Key]; old == nil || *old != e.Value {
			changes = append(changes, Change{Key: e.Key, From: old, To: &e.Value})
		}
		delete(before, e.Key)
	}
	for _, e := range from {
		if old := before[e.Key]; old != nil {
			changes = append(changes, Change{Key: e.Key, From: old})
		}
	}
	return changes
}
