//go:build e2e

package e2e

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// tutorialResults says what each block of docs/start/first-service.md after the first must print.
var tutorialResults = []blockResult{
	{output: `hello r1 is running in dev at http://hello\.dev\.localhost:\d+\nHello, world\n`},
	{output: `prod`},
	{output: `ok: 2 files, 0 warnings`},
	{output: `production`},
	{output: `Add the hello service`},
	{output: `(?s)Waiting for you.*r2 needs approval for prod.*\$ slipway promotion approve p-.*#\d+ +passed[^\n]*Add the hello service` +
		`.*beta +healthy +r2[^\n]*http://hello\.beta\..*Hello, world`, repeat: true},
	{output: `(?s)0 of 1 approvals.*any signed-in member can approve`, code: 1},
	{output: `(?s)r2 to prod: succeeded.*Hello, world`},
	{output: `Replace the page`},
	{output: `(?s)r3 +beta +rolled_back.*Hello, world`, repeat: true},
	{output: `Restore the greeting`},
	{output: `r4 is on hold for beta(?s:.*)\$ slipway promote beta `, repeat: true},
	{output: `(?s)r4 to beta: succeeded.*r4 to prod: succeeded.*Hello again`},
	{output: `approved by admin`},
	{output: `Hello, world\n`},
}

// TestE2EFirstService runs the commands of docs/start/first-service.md. Only the base image's name differs.
func TestE2EFirstService(t *testing.T) {
	t.Parallel()
	needs.Program(t, "curl")
	f := startPageFleet(t) // `slipway dev` on free ports
	base := f.pushBusybox("default")

	// curl reaches the port that the proxy has here in place of 7080.
	var port string
	f.eventually("the proxy runs", func() bool {
		var dev struct {
			Environment struct {
				Hosts []struct {
					Port json.Number `json:"http_port"`
				}
			}
		}
		if f.must("env", "show", "dev", "-o", "json").decode(t, &dev); len(dev.Environment.Hosts) > 0 {
			port = dev.Environment.Hosts[0].Port.String()
		}
		return port != "" && port != "0"
	})
	(&repo{f, f.home}).write(map[string]string{".curlrc": "silent\nconnect-to = \"::127.0.0.1:" + port + "\"\n"})

	dir := f.followPage("start/first-service.md", strings.NewReplacer("busybox:1.37", base), tutorialResults)
	tutorialCommands(t, f, dir)
}

// tutorialCommands tries names, aliases and completion on what the tutorial has left behind.
func tutorialCommands(t *testing.T, f *fleet, dir string) {
	for command, want := range map[string]string{
		"runs ls --sha HEAD~1":           `(?m)^\w{8}  smoke#\d+ +failed .*Replace the page +probe: exit code 1$`,
		"runs show HEAD~1":               `commit +\w{8} main  Replace the page`,
		"releases ls":                    `r3 .*Replace the page +\S`,
		"service history prod":           `r4 .*Restore the greeting`,
		"run ls --state failed":          `smoke#`,
		"status -o json":                 `"branch": "main"`,
		"open --print":                   `^http://\S+/services/hello\n$`,
		"open prod --print":              `^http://hello\.prod\.localhost:\d+\n$`,
		"open latest --print":            `/runs/\w{26}\n$`,
		"__complete deploy b":            `^beta\t`,
		"__complete service ls -s h":     `^hello\n`,
		"__complete logs latest/":        `^latest/\S+\t`,
		"__complete runs show smoke#":    `^smoke#\d+\t`,
		"__complete promote --release r": `^r4\tRestore the greeting`,
	} {
		if r := f.in(dir, strings.Fields(command)...); r.code != 0 || !regexp.MustCompile(want).MatchString(r.stdout) {
			t.Errorf("%s: want %s: %v", command, want, r)
		}
	}
	f.in(dir, "runs", "retry", "HEAD").want(t, 2, "name one of them")
	for _, verb := range []string{"show", "logs"} {
		f.in(dir, "service", verb, "hello").want(t, 5, "slipway service "+verb+" ENV -s hello")
	}
	// An explicit token is never exchanged for the dev fleet's user.
	f.in(dir, "promote", "prod", "--release", "r4", "--break-glass", "-m", "test").want(t, 6, "slipway login")
}
