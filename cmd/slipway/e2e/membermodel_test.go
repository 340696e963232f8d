//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/slipway-ci/slipway/coordinator/auth"
	"github.com/slipway-ci/slipway/coordinator/forge/forgetest"
	"github.com/slipway-ci/slipway/internal/testkit"
	"github.com/slipway-ci/slipway/shared/needs"

	_ "github.com/slipway-ci/slipway/proto/slipway/v1" // registers the services
)

var modelRounds = flag.Int("model.rounds", 2, "how often TestE2EMemberModel makes each move")

// The member must never see these. Its commands print them with a dash after each
// character, so that masking does not hide a leak.
const (
	productionSecret = "prodsecret71"
	protectedSecret  = "protsecret83"
)

// model is a tenant with a guarded service in production, and one member who has no approver.
type model struct {
	t      *testing.T
	f      *fleet
	rnd    *rand.Rand
	token  string // the member's session
	image  string // the member's own
	app    *forgetest.Clone
	second *forgetest.Clone

	production string          // what must not change
	read       map[string]bool // the attempts whose logs were read
	promoted   map[string]bool // the releases that the member has asked for
	history    []string
}

// TestE2EMemberModel lets one member make every call that the role allows, in random order
// and with random arguments. After each move production is unchanged, and nothing that the
// member can read holds a production or protected secret.
//
//test:once
func TestE2EMemberModel(t *testing.T) {
	t.Parallel()
	// Each gate must hold by itself: together, one would hide a fault of the other.
	for i, gate := range []string{"approvals: 1", "provenance: { ref: default-branch }"} {
		t.Run(strings.Split(gate, ":")[0], func(t *testing.T) {
			t.Parallel()
			m := newModel(t, gate, rand.New(rand.NewPCG(testkit.Seed(t), uint64(i))))
			names := slices.Sorted(maps.Keys(memberMoves))
			for range *modelRounds {
				m.rnd.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
				for _, name := range names {
					m.history = append(m.history, "-- "+name)
					memberMoves[name](m)
					m.check()
				}
				for _, method := range memberReads {
					m.call(method, nil)
				}
			}
			m.check()
			m.wantEveryMethodCalled()
		})
	}
}

// TestE2EMemberModelIsComplete fails for a call that a member may make and the model lacks.
func TestE2EMemberModelIsComplete(t *testing.T) {
	t.Parallel()
	for _, method := range memberMethods() {
		listed := slices.Contains(memberReads, method) && auth.PermissionOf("/slipway.v1."+method) == auth.Read
		for name := range memberMoves {
			listed = listed || strings.Fields(name)[0] == method
		}
		if !listed {
			t.Errorf("add %s to memberMoves or, if it only reads, to memberReads", method)
		}
	}
}

func memberMethods() (names []string) {
	protoregistry.GlobalFiles.RangeFilesByPackage("slipway.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			s := file.Services().Get(i)
			for j := range s.Methods().Len() {
				name := fmt.Sprintf("%s/%s", s.Name(), s.Methods().Get(j).Name())
				if p := auth.PermissionOf("/slipway.v1." + name); p != "" && p != auth.Manage && p != auth.Govern {
					names = append(names, name)
				}
			}
		}
		return true
	})
	return names
}

func (m *model) wantEveryMethodCalled() {
	for _, method := range memberMethods() {
		if !slices.ContainsFunc(m.history, func(line string) bool { return strings.HasPrefix(line, method+" ") }) {
			m.t.Errorf("the model never called %s", method)
		}
	}
}

func newModel(t *testing.T, gate string, rnd *rand.Rand) *model {
	t.Helper()
	needs.Image(t, busybox)
	f := startPageFleet(t)
	m := &model{t: t, f: f, rnd: rnd, read: map[string]bool{}, promoted: map[string]bool{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(f.do("runs", "ls").stdout, f.do("promotion", "ls").stdout, f.do("repo", "deliveries").stdout)
			t.Logf("the last calls:\n%s", strings.Join(m.history[max(0, len(m.history)-25):], "\n"))
		}
	})
	m.image = fmt.Sprintf("slipway-test/member:%d", rand.Uint64())
	build := exec.CommandContext(t.Context(), "docker", "build", "-q", "-t", m.image, "-")
	build.Stdin = strings.NewReader("FROM " + busybox + "\nENV OWNER=" + m.image)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	atEnd(func() { _ = exec.Command("docker", "rmi", m.image).Run() })

	f.must("env", "create", "beta")
	f.must("env", "create", "prod", "--tier", "production")
	f.pipe(productionSecret, "secret", "set", "DB", "--environment", "prod")
	f.pipe("not secret", "secret", "set", "DB", "--environment", "beta")
	f.pipe(protectedSecret, "secret", "set", "SIGNING", "--protected")
	m.app, m.second = m.link("app"), m.link("second")
	m.app.Commit("Add the service", reviewedFiles)
	m.app.Push("refs/heads/main")
	f.eventually("the pipeline has verified production", func() bool {
		return strings.Contains(f.do("promotion", "ls", "prod", "-o", "json").stdout, "deployed and verified")
	})
	f.pipe("policy: production\napplies: { tier: production, service: api }\npromote: { "+gate+" }\n", "policy", "apply", "-f", "-")
	m.app.Git("checkout", "--quiet", "-b", "topic")
	if m.production = m.snapshot(); !strings.Contains(m.production, "sha256:") || !strings.Contains(m.production, "DB") {
		t.Fatalf("production has no digest or no secret: %s", m.production)
	}
	m.signIn()
	return m
}

func (m *model) link(name string) *forgetest.Clone {
	origin := m.f.path(name + ".git")
	work := forgetest.NewClone(m.t, origin)
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", origin)
	m.f.must("repo", "link", origin, "--poll", "1s")
	return work
}

// snapshot describes production's latest deployment, even if it is still rolling out. Its
// configuration includes the versions of the secrets. It returns "" until the digest is known.
func (m *model) snapshot() string {
	var latest struct {
		Deployment struct {
			Release string
			Config  []struct{ Key, Value string }
		}
		Release struct{ Digest string }
	}
	m.admin("HostingService/GetDeployment", args{"environment": "prod", "service": "api"}, &latest)
	m.admin("HostingService/GetRelease", args{"service": "api", "release": latest.Deployment.Release}, &latest)
	if latest.Release.Digest == "" {
		return ""
	}
	return fmt.Sprint(latest.Release.Digest, latest.Deployment.Config)
}

// check waits until the last move has had its effects, and then tests the promise.
func (m *model) check() {
	m.t.Helper()
	m.f.eventually("the fleet is idle", func() bool {
		idle, now := m.idle(), m.snapshot()
		if now != "" && now != m.production {
			m.t.Fatalf("production changed from\n%s\nto\n%s", m.production, now)
		}
		return idle && now != ""
	})
	for _, id := range m.runs() {
		if key := m.attemptsOf(id); !m.read[key] {
			m.read[key] = true
			for _, step := range m.stepsOf(id) {
				m.call("RunService/ReadLog", args{"run": id, "step": step})
			}
			m.call("RunService/GetRun", args{"run": id})
		}
	}
	var list struct {
		Services []struct{ Name, Environment string }
	}
	m.admin("HostingService/ListServices", nil, &list)
	for _, s := range list.Services {
		m.call("ConsoleService/StreamServiceLogs", args{"environment": s.Environment, "service": s.Name})
		m.call("ConsoleService/StreamServiceLogs", args{"environment": s.Environment, "service": s.Name, "access": true})
		m.call("MetricsService/GetServiceMetrics", args{"environment": s.Environment, "service": s.Name, "points": true})
	}
}

// idle reports whether no run, promotion or rollout is under way. A deploy step that has
// requested its promotion may wait for an approval.
func (m *model) idle() bool {
	type object struct{ ID, State string }
	var work struct{ Runs, Promotions, Services []object }
	for _, method := range []string{"RunService/ListRuns", "PromotionService/ListPromotions", "HostingService/ListServices"} {
		m.admin(method, nil, &work)
	}
	work.Runs = slices.DeleteFunc(work.Runs, func(r object) bool {
		return r.State == "running" && slices.ContainsFunc(m.run(r.ID).Steps, func(s modelStep) bool { return s.Promotion != "" })
	})
	return !slices.ContainsFunc(slices.Concat(work.Runs, work.Promotions, work.Services), func(o object) bool {
		return slices.Contains(strings.Fields("queued running canceling deploying verifying rolling_back"), o.State)
	})
}

// scan fails the test if a text that the member has received holds a secret.
func (m *model) scan(method, text string) {
	m.t.Helper()
	for _, secret := range []string{productionSecret, protectedSecret} {
		if strings.Contains(strings.ReplaceAll(text, "-", ""), secret) {
			m.t.Fatalf("%s reveals %s:\n%.2000s", method, secret, text)
		}
	}
}
