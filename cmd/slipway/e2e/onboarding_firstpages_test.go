//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EReadmeWorkflow commits the README's workflow as an ordinary user, with local images.
//
//test:suite e2e core core-docker20
func TestE2EReadmeWorkflow(t *testing.T) {
	t.Parallel()
	f := startPageFleet(t, withoutRoot)
	goImage := f.cluster + ":go"
	docker(t, "build", "-q", "-t", goImage, goImageContext(t))
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", goImage).Run() })
	project := &repo{f, f.path("project")}
	project.write(map[string]string{
		"go.mod":     "module app\n",
		"main.go":    "package main\n\nfunc main() {}\n",
		"Dockerfile": "FROM " + busybox + "\nLABEL test=" + f.cluster + "\nCOPY go.mod /\n",
	})
	f.finish(f.readerShell(project.dir, "git init -b main; git add .; git commit -m Start")).want(t, 0)

	// The local Go image has only what `go build` needs.
	local := strings.NewReplacer("golang:1.27", goImage, "go test", "go build")
	project.write(map[string]string{".slipway/ci.yaml": local.Replace(examples(t, "../README.md", "yaml")[0])})
	f.finish(f.readerShell(project.dir, strings.Replace(readmeCommands(t, "git commit"), " --watch", "", 1))).want(t, 0)
	var id string
	f.eventually("the commit starts a run", func() bool {
		id = strings.TrimSpace(f.must("runs", "ls", "--workflow", "ci", "-o", "name").stdout)
		return id != ""
	})
	f.awaitPass(id)
	f.do("logs", id+"/test").want(t, 0, "tool cache go: ")
	f.do("images", "ls").want(t, 0, "app")
	pushed := regexp.MustCompile(`registry\.slipway\.internal/default/app@sha256:\w+`).FindString(f.must("logs", id+"/app").stdout)
	project.write(map[string]string{"read.yaml": "checkout: false\ntimeout: 1m\nsteps: [{ image: '" + pushed + "', run: cat /go.mod }]\n"})
	f.finish(f.readerShell(project.dir, "slipway run --file read.yaml --follow")).want(t, 0, "module app")
}

// TestE2EFirstBuild follows docs/start/first-build.md as an ordinary user, with local images, and with the host's AWS CLI
// in place of its image.
//
//test:suite e2e core core-user
func TestE2EFirstBuild(t *testing.T) {
	t.Parallel()
	needs.Image(t, dockerClients)
	needs.Program(t, "/usr/bin/aws") // that user cannot run one in root's home
	f := startPageFleet(t, withoutRoot)
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", f.cluster).Run() })
	local := strings.NewReplacer(
		"busybox:1.37", busybox,
		"docker:29-cli", dockerClients,
		"first-build", f.cluster,
		"image: amazon/aws-cli:2.17.0", "executor: process",
		"aws s3", `aws --endpoint-url "$AWS_ENDPOINT_URL_S3" s3`, // Debian 12's version ignores the variable
	)
	f.followPage("start/first-build.md", local, []blockResult{
		{output: `ok: 1 file`},
		{output: `Add a workflow`},
		{output: `passed`},
		{output: `(?s)Hello, world.*Hello, world\n$`},
		{output: `Change the greeting`},
		{output: `failed`, code: 1},
		{output: `(?s)builds with this cache: 2.*does not say Hello`},
		{output: `(?s)Hello again.*Hello again`},
	})
}

// TestE2EFirstAPIRun runs the commands of docs/start/first-api-run.md in one shell.
func TestE2EFirstAPIRun(t *testing.T) {
	t.Parallel()
	needs.Program(t, "curl")
	needs.Program(t, "jq")
	f := startFleet(t, noDocker())
	script := strings.Join(examples(t, "start/first-api-run.md", "sh")[1:], "\n")
	script = strings.ReplaceAll(script, "http://127.0.0.1:7070", f.URL)
	f.finish(f.readerShell(t.TempDir(), script)).want(t, 0, "first-client", `"state": "passed"`, `"log_path": "s3://`, "Greeting API\nHello, API\n")
}

// TestE2EFirstFleet runs the commands of docs/start/first-fleet.md in one shell.
//
//test:long
func TestE2EFirstFleet(t *testing.T) {
	t.Parallel()
	bin, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	f := &fleet{t: t, home: t.TempDir(), bin: bin}
	t.Cleanup(f.sweep)
	err = os.Mkdir(f.path("data"), 0o755)
	if err != nil {
		t.Fatal(err)
	}
	// The page uses fixed ports, so the test takes a loopback address of its own.
	address := fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(250), rand.IntN(250))
	local := strings.NewReplacer("127.0.0.1", address, "$(mktemp -d)", f.path("data"))
	script := local.Replace(strings.Join(examples(t, "start/first-fleet.md", "sh"), "\n"))

	var out strings.Builder
	cmd := f.readerShell("../../..", script)
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Second
	err = cmd.Start()
	if err != nil {
		t.Fatal(err)
	}
	kill := func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	defer kill()
	defer time.AfterFunc(4*patience, kill).Stop()
	err = cmd.Wait()
	t.Log(out.String())
	if err != nil {
		t.Fatal(err)
	}
	steps := regexp.MustCompile(`(?m)^test.* done$`).FindAllString(out.String(), -1)
	if len(steps) < 12 {
		t.Errorf("%d steps ran; want 6 before the loss of the leader, and 6 after it", len(steps))
	}
	_, afterLoss, _ := strings.Cut(out.String(), "no answer")
	if !strings.Contains(afterLoss, "vote; 3 answer") {
		t.Error("the page does not wait for the restarted coordinator")
	}
	f.eventually("no process of the fleet is left", func() bool { return len(f.allProcesses()) == 0 })
}
