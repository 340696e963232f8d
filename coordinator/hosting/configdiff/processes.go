package configdiff

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// program lists the keys that `deploy` shares with processes and jobs, except those of the first
// release. secret describes a secret by its name.
func (s *settings) program(c *service.Config, secret func(string) string) {
	s.command("args", c.Args)
	s.text("workdir", c.Workdir)
	for _, name := range slices.Sorted(maps.Keys(c.Composed)) {
		value := slices.Clone(c.Composed[name])
		for i := range value {
			if value[i].Secret != "" {
				value[i].Secret = secret(value[i].Secret)
			}
		}
		s.text("env."+name, value.String())
	}
	for _, f := range c.Files {
		if f.Secret != "" {
			s.text("files."+f.Path+".secret", secret(f.Secret))
		}
		s.text("files."+f.Path, f.Source)
	}
}

// processes lists what each process and job sets itself, and the receivers of notifications.
func (s *settings) processes(c *service.Config, secret func(string) string) {
	for i := range c.Processes {
		s.process("processes.", &c.Processes[i], secret)
	}
	for i := range c.Jobs {
		s.process("jobs.", &c.Jobs[i], secret)
	}
	for i, to := range c.Notify {
		key := "notify." + strconv.Itoa(i+1) + "."
		s.text(key+string(to.Kind), receiver(to))
		s.text(key+"secret", to.Secret)
		var events []string
		for _, event := range to.Events {
			events = append(events, string(event))
		}
		for _, event := range to.ProductionEvents {
			events = append(events, string(event)+" in production")
		}
		s.text(key+"events", strings.Join(events, ", "))
	}
}

// receiver replaces all of a webhook's URL but its origin by a digest. The rest can hold a token, and settings appear in comments on the forge.
func receiver(to ci.NotifyTarget) string {
	if to.Kind != ci.NotifyWebhook {
		return to.Address
	}
	scheme, host, _ := strings.Cut(to.Address, "://") // the parser has refused credentials before the host
	end := strings.IndexAny(host, "/?#")
	if end >= 0 {
		host = host[:end]
	}
	return fmt.Sprintf("%s://%s (URL digest %.8x)", scheme, host, sha256.Sum256([]byte(to.Address)))
}

func (s *settings) process(section string, p *service.Process, secret func(string) string) {
	var own settings
	c := (&service.Config{Processes: []service.Process{*p}}).For(p.Name)
	own.container(&c)
	job := section == "jobs."
	own = slices.DeleteFunc(own, func(e Entry) bool {
		group, _, _ := strings.Cut(e.Key, ".")
		return e.Key == "stop.drain" || job && (group == "replicas" || group == "health" || group == "update")
	})
	if own.text("schedule", p.Schedule); job {
		if p.Schedule != "" && !strings.HasPrefix(p.Schedule, "@every") {
			own.text("tz", cmp.Or(p.Timezone, "UTC"))
		}
		own.duration("timeout", p.Timeout)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Env)) {
		own = append(own, Entry{Key: "env." + name, Value: c.Env[name]})
	}
	for _, name := range slices.Sorted(maps.Keys(c.Secrets)) {
		own.text("secrets."+name, secret(c.Secrets[name]))
	}
	own.program(&c, secret)
	for _, e := range own {
		*s = append(*s, Entry{Key: section + p.Name + "." + e.Key, Value: e.Value})
	}
}

// contents lists the files that a deployment takes from its release. With text, an approver can
// read each one that is text. Otherwise its digest stands for it.
func (s *settings) contents(r *service.Release, d *service.Deployment, text bool) {
	for _, source := range (&service.File{Default: service.Settings{Config: d.Config}}).Sources() {
		data := r.File.Contents[source]
		if !text {
			s.text("content."+source+".sha256", fmt.Sprintf("%x", sha256.Sum256(data)))
		} else if utf8.Valid(data) && bytes.IndexByte(data, 0) < 0 {
			s.text("content."+source, string(data))
		}
	}
}
