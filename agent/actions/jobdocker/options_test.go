package jobdocker

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestOptions(t *testing.T) {
	for _, c := range []struct{ name, args, want string }{
		{"health check", "--health-cmd=ping --health-interval 2s", `"Healthcheck":{"Interval":2000000000,"Test":["CMD-SHELL","ping"]}`},
		{"port", "-p 127.0.0.1:53:54/udp", `"PortBindings":{"54/udp":[{"HostIp":"127.0.0.1","HostPort":"53"}]}`},
		{"repeated target", "-v /a:/x -v /b:/x:ro", `"Binds":["/b:/x:ro"]`},
		{"mount", "--mount type=tmpfs,dst=/x,ro", `"Mounts":[{"ReadOnly":true,"Target":"/x","Type":"tmpfs"}]`},
		{"key with dots", "--sysctl net.core.somaxconn=9", `"Sysctls":{"net.core.somaxconn":"9"}`},
		{"switches", "-it --privileged", `"Privileged":true`},
		{"limits", "-m 1k --cpus 0.5", `"Memory":1024,"NanoCpus":500000000`},
		{"unknown flag", "--colour", "unknown flag"},
		{"unquoted value", "--health-cmd redis-cli ping", `"ping" is not a flag`},
	} {
		t.Run(c.name, func(t *testing.T) {
			var container Container
			err := container.ApplyOptions(strings.Fields(c.args))
			got, _ := json.Marshal(container.request())
			if err != nil {
				got = []byte(err.Error())
			}
			if !strings.Contains(string(got), c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
