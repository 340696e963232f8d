//go:build e2e

package zones

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/cgi" //nolint:gosec // git's own server, on a network of the test
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	localStepImage = "slipway-test/busybox:latest"
	stepImage      = "registry.slipway.test:5000/busybox:latest"
	projectURL     = "http://git.slipway.test:8000/project"
)

// buildFleet is three build hosts with two slots each. They find a registry and a git server through DNS.
type buildFleet struct {
	*hostingFleet
	project string // the repository's directory
}

func newBuildFleet(t *testing.T) *buildFleet {
	t.Helper()
	needs.Program(t, "git")
	f := &buildFleet{hostingFleet: startEnginesIn(t, "build", localStepImage, "a", "b", "c")}
	f.project = f.home + "/git/project"
	f.serveDNS(t)
	f.serveRegistry(t)
	f.serveGit(t)
	f.foundCoordinators(t, "b", "membership: { stabilise: 1s, dead_after: 10m }\nagents: { heartbeat: 1s }\n")
	for _, h := range f.hosts {
		h.awaitEngine(t)
	}
	run(t, "sh", "-ec", `docker save "$1" | docker -H "$2" load; docker -H "$2" tag "$1" "$3"; docker -H "$2" push "$3"`,
		"sh", localStepImage, f.hosts[0].socket(), stepImage)
	f.startAgents(t, "--set", "slots=2", "--set", "private_engines=false")
	t.Cleanup(func() { run(t, "iptables", "-w", "-F") })
	return f
}

// serveDNS answers every name with the hub's address.
func (f *buildFleet) serveDNS(t *testing.T) {
	t.Helper()
	conn, err := net.ListenPacket("udp", hub+":53")
	if err != nil {
		t.Fatal(err)
	}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("dns", func(context.Context) {
		packet := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(dnsAnswer(packet[:n]), from) // the client asks again
		}
	})
	t.Cleanup(func() {
		_ = conn.Close()
		_ = tasks.Stop()
	})
	settings := f.home + "/resolv.conf"
	err = os.WriteFile(settings, []byte("nameserver "+hub+"\noptions timeout:1 attempts:2\n"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	run(t, "mount", "--bind", settings, "/etc/resolv.conf") // in the tests' own mount namespace
	t.Cleanup(func() { _ = syscall.Unmount("/etc/resolv.conf", syscall.MNT_DETACH) })
}

func dnsAnswer(query []byte) []byte {
	var m dnsmessage.Message
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil
	}
	m.Response = true
	m.Authoritative = true
	m.Additionals = nil
	q := m.Questions[0]
	if q.Type == dnsmessage.TypeA {
		header := dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class}
		m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AResource{A: [4]byte(net.ParseIP(hub).To4())}}}
	}
	answer, _ := m.Pack() // it has just been unpacked
	return answer
}

func (f *buildFleet) serveGit(t *testing.T) {
	t.Helper()
	run(t, "git", "init", "-q", "-b", "main", f.project)
	git, err := exec.LookPath("git")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", hub+":8000")
	if err != nil {
		t.Fatal(err)
	}
	backend := &cgi.Handler{Path: git, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + f.home + "/git", "GIT_HTTP_EXPORT_ALL=1"}}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("git", func(ctx context.Context) { _ = lifecycle.Serve(ctx, &http.Server{Handler: backend}, l, 0) })
	t.Cleanup(func() { _ = tasks.Stop() })
}

// build commits a change, and starts a run of it. Each of its steps fetches, pulls and uses a cache.
func (f *buildFleet) build(t *testing.T, steps int, keys string) string {
	t.Helper()
	return f.submitChange(t, fmt.Sprintf("steps:\n- { id: test, shards: %d, pull: always, cache: { path: /cache, key: k }, %s }\n", steps, keys))
}

func (f *buildFleet) submitChange(t *testing.T, yaml string) string {
	t.Helper()
	script := `cd "$1"; echo x >>file; git add .; git -c user.name=test -c user.email=test@example.com commit -qm change; git rev-parse HEAD`
	sha, err := exec.Command("sh", "-ec", script, "sh", f.project).Output()
	if err != nil {
		t.Fatal(err)
	}
	res, err := f.client.Submit(client.Patiently(t.Context(), nil), &client.SubmitRequest{
		WorkflowYaml: yaml, File: "build.yaml", Repo: projectURL, Sha: strings.TrimSpace(string(sha)), Ref: "refs/heads/main", Branch: "main",
	})
	if err != nil {
		t.Fatal(err)
	}
	return res.GetRun().GetId()
}

// works returns the keys of a step that passes after some seconds.
func works(seconds int) string {
	return fmt.Sprintf(`image: %q, run: "cat file; sleep %d"`, stepImage, seconds)
}

func (f *buildFleet) agentOf(t *testing.T, h *serviceHost) *pb.Agent {
	t.Helper()
	res, err := f.client.Admin().GetAgent(client.Patiently(t.Context(), nil), &pb.GetAgentRequest{Agent: h.host.name})
	if err != nil {
		t.Fatal(err)
	}
	return res.GetAgent()
}

// refuse makes the hub reject a host's packets to a port, and returns the repair.
func refuse(t *testing.T, h *serviceHost, protocol, port string) (repair func()) {
	t.Helper()
	rules := func(action string) {
		for _, chain := range []string{"INPUT", "FORWARD"} {
			rule := []string{"-w", action, chain, "-i", h.host.wire(), "-p", protocol, "--dport", port, "-j", "REJECT"}
			if protocol == "tcp" {
				rule = append(rule, "--reject-with", "tcp-reset")
			}
			run(t, "iptables", rule...)
		}
	}
	rules("-A")
	return func() { rules("-D") }
}

func startedOn(s *client.Step, h *serviceHost) bool {
	return slices.ContainsFunc(s.GetAttempts(), func(a *pb.Attempt) bool {
		return a.GetAgent() == h.host.name && a.GetState() != "rejected" && a.GetStartedAt() != nil
	})
}
