//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/needs"
)

// tutorialResults says what each block of docs/start/tutorial.md after the first must print.
// Where the page tells the reader to repeat a command, the test repeats the block.
var tutorialResults = []struct {
	output string
	code   int
	repeat bool
}{
	{output: `hello r1 is running in dev at http://hello\.dev\.localhost:\d+\nHello, world\n`},
	{output: `prod`},
	{output: `ok: 2 file\(s\), 0 warning`},
	{output: `production`},
	{output: `Add the hello service`},
	{output: `(?s)prod[^\n]*r2[^\n]*wait.*Hello, world`, repeat: true},
	{output: `0 of 1 approvals`, code: 1},
	{output: `(?s)r2 to prod: succeeded.*Hello, world`},
	{output: `Replace the page`},
	{output: `(?s)r3 +beta +rolled_back.*Hello, world`, repeat: true},
	{output: `Restore the greeting`},
	{output: `beta[^\n]*r4[^\n]*wait`, repeat: true},
	{output: `(?s)r4 to beta: succeeded.*r4 to prod: succeeded.*Hello again`},
	{output: `approved by admin`},
	{output: `Hello, world\n`},
	{output: `signed out`},
}

// TestE2ETutorial runs the commands of docs/start/tutorial.md. Only the base image's name differs.
func TestE2ETutorial(t *testing.T) {
	t.Parallel()
	needs.Program(t, "curl")
	blocks := examples(t, "start/tutorial.md", "sh")
	if blocks[0] != "slipway dev\n" || len(blocks) != len(tutorialResults)+1 {
		t.Fatalf("the tutorial has %d blocks and starts with %q; update tutorialResults", len(blocks), blocks[0])
	}
	f := startPageFleet(t) // `slipway dev` on free ports
	base := f.pushBusybox("default")
	browser := newPerson(t, f.bin, f.URL)
	var link struct{ URL string }
	f.must("user", "link", "admin", "--admin", "-o", "json").decode(t, &link)
	browser.Open(link.URL)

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

	dir := f.home
	for i, block := range blocks[1:] {
		want := tutorialResults[i]
		var r result
		done := func() bool {
			cmd := exec.Command("sh", "-eu", "-c", "trap 'pwd > ~/cwd' EXIT\n"+strings.ReplaceAll(block, "busybox:1.37", base))
			cmd.Dir, cmd.Env = dir, f.environ("PATH="+filepath.Dir(f.bin)+":"+os.Getenv("PATH"), "BROWSER=true")
			s := f.attach(cmd)
			if strings.Contains(block, "slipway login") {
				browser.approveCode(s)
			}
			r = s.end()
			return r.code == want.code && regexp.MustCompile(want.output).MatchString(r.stdout)
		}
		if want.repeat {
			f.eventually(block+"prints "+want.output, done)
		} else if !done() {
			t.Fatalf("want exit code %d and %q: %v", want.code, want.output, r)
		}
		cwd, err := os.ReadFile(f.path("cwd"))
		if err != nil {
			t.Fatal(err)
		}
		dir = strings.TrimSpace(string(cwd))
	}
}

// approveCode approves the code that a running `slipway login` prints.
func (p *person) approveCode(s *session) {
	var m []string
	s.f.eventually("slipway login prints its code", func() bool {
		m = regexp.MustCompile(`/device\?code=(\S+)\n`).FindStringSubmatch(s.stderr.String())
		return m != nil
	})
	p.rpc(http.StatusOK, "", "SessionService/ApproveLogin", `{"code":"`+m[1]+`"}`)
}
