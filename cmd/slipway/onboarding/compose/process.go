package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
)

func (c *converter) convertProcess(u *unit) {
	d := &u.out.Deploy
	if !u.task {
		d.Command, d.Args = c.convertCommand(u, u)
		c.convertHealth(u)
		u.checkOnLoopback(d.Health.Command)
	} else if u.HealthCheck != nil {
		c.omit(u, "healthcheck", "a task has none")
	}
	createReactApp := slices.ContainsFunc(u.texts, func(text string) bool { return strings.Contains(text, "react-scripts start") })
	if u.StdinOpen && createReactApp {
		d.Env["CI"] = "true"
		u.note("CI=true replaces stdin_open, without which Create React App's server exits")
	}
	d.User = u.User
	d.Workdir = u.WorkingDir
	d.Shm = mebibytes(u.ShmSize)
	d.Stop.Signal = u.StopSignal
	if u.StopGracePeriod != nil {
		d.Stop.Grace = u.StopGracePeriod.String()
	}
	if d.Protocol == "tcp" && u.known.data != "" {
		d.Stop.Drain = "1s" // pooled connections never end by themselves
	}
	limits := &types.Resource{}
	if u.Deploy != nil {
		limits = cmp.Or(u.Deploy.Resources.Limits, limits)
	}
	d.Resources.CPU = cmp.Or(float32(limits.NanoCPUs), u.CPUS)
	d.Resources.Memory = mebibytes(cmp.Or(limits.MemoryBytes, u.MemLimit))
	if u.GetScale() != 1 {
		d.Replicas = new(u.GetScale())
	}
	if !u.task && u.Restart != "" && !u.alwaysRestarts() {
		c.omit(u, "restart", serviceRestarts)
	}
}

func mebibytes(size types.UnitBytes) string {
	if size <= 0 {
		return ""
	}
	return fmt.Sprintf("%dMi", (size+1<<20-1)>>20)
}

// entrypoint returns the words that replace the image's entrypoint.
func (u *unit) entrypoint() []string {
	if slices.Equal(u.Entrypoint, []string{""}) { // it only clears the image's
		return nil
	}
	return u.Entrypoint
}

// convertCommand maps u's entrypoint to command, and its command to args. The owner gets the secrets that they need.
func (c *converter) convertCommand(owner, u *unit) (command, args []string) {
	if u.Entrypoint != nil {
		command, _ = c.withoutPasswords(owner, "command", slices.Concat(u.entrypoint(), u.Command))
		if len(command) == 0 {
			c.refuse(u, "entrypoint", "it is empty, and there is no command; set command")
		}
		return command, nil
	}
	args = u.Command
	redis := imageName(u.Image) == "redis" || imageName(u.Image) == "valkey"
	if redis && len(args) > 0 && strings.HasPrefix(args[0], "-") {
		args = slices.Concat([]string{imageName(u.Image) + "-server"}, args)
	}
	converted, changed := c.withoutPasswords(owner, "command", args)
	if changed && redis && converted[0] != args[0] { // the official entrypoint drops privileges only for the server's own command
		converted[2] = strings.Replace(converted[2], "exec ", "exec $(command -v docker-entrypoint.sh) ", 1)
	}
	runsShell := redis || (u.project != nil && !u.project.HasEntrypoint())
	if changed && !runsShell && converted[0] != args[0] {
		c.refuse(u, "command", "it holds a password or a value that no tracked file has, which only a shell can read from a secret; "+
			"pass it in environment, or also name the image's entrypoint")
	}
	return nil, converted
}

func (c *converter) convertHealth(u *unit) {
	h := &u.out.Deploy.Health
	check := cmp.Or(u.HealthCheck, &types.HealthCheckConfig{})
	switch {
	case check.Disable || slices.Equal(check.Test, []string{"NONE"}):
		h.TCP = new(u.out.Deploy.Port != 0)
		return
	case len(check.Test) > 1 && check.Test[0] == "CMD-SHELL":
		h.Command, _ = c.withoutPasswords(u, "healthcheck", slices.Concat([]string{"/bin/sh", "-c"}, check.Test[1:]))
	case len(check.Test) > 1:
		h.Command, _ = c.withoutPasswords(u, "healthcheck", check.Test[1:])
	case u.HealthCheck != nil || (u.project != nil && u.project.HasHealthcheck() && u.out.Deploy.Port != 0):
		h.Image = true
	case u.project != nil && u.project.HasHealthcheck(): // it is most likely for the web server that shares the image
		h.TCP = new(false)
		return
	case u.project != nil && u.project.ListensBeforeBoot() && u.out.Deploy.Port != 0:
		*h = health{HTTP: "/", Status: "200-499", Interval: "5s", Timeout: "10s"}
		return
	default:
		return
	}
	duration := func(value *types.Duration, usual time.Duration) time.Duration {
		if value == nil || *value == 0 {
			return usual
		}
		return time.Duration(*value)
	}
	interval := duration(check.Interval, 5*time.Second)
	h.Interval = interval.String()
	h.Timeout = duration(check.Timeout, 30*time.Second).String()
	retries := min(*cmp.Or(check.Retries, new(uint64(3))), 1000)
	deadline := duration(check.StartPeriod, 0) + time.Duration(retries+1)*interval
	if deadline > 2*time.Minute {
		h.Deadline = min(deadline, time.Hour).String()
	}
}
