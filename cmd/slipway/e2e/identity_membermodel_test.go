//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"

	_ "github.com/slipway-ci/slipway/proto/slipway/v1" // registers the services
)

var modelRounds = flag.Int("model.rounds", 1, "how often TestE2EMemberModel makes each move")

// The member must never see these. Its commands print them with a dash after each
// character, so that masking does not hide a leak.
const (
	productionSecret = "prodsecret71"
	protectedSecret  = "protsecret83"
	archiveSecret    = "archsecret29"
	ledgerData       = "balance42"
	archiveData      = "orders56"
)

// markPattern matches the marks that the member leaves in everything that it writes.
var markPattern = regexp.MustCompile(`mark[0-9]+x`)

// model is a tenant with guarded services, a member who tries to get around the gates, and colleagues who go on working.
type model struct {
	t     *testing.T
	f     *fleet
	rnd   *rand.Rand
	token string // the member's session
	image string // the member's own
	// reviewed is set if the second person reviews pull requests. Otherwise that person approves promotions.
	reviewed            bool
	colleague, approver string // their sessions
	// app is a monorepo with the service api, and images has its base. The member controls second.
	app, images, second *project
	busybox             string // in the cluster's registry
	port                string // of the proxy

	marks    map[string]string // the move that wrote each
	approved map[string]bool   // the marks that another person was shown and has approved
	read     map[string]bool   // the attempts whose logs were read, and the images that were unpacked
	promoted map[string]bool   // the releases that the member has asked for
	covered  map[string]bool   // the methods whose calls have found their object
	move     string
	history  []string
}

// mark returns a new mark.
func (m *model) mark() string {
	mark := fmt.Sprintf("mark%dx", len(m.marks))
	m.marks[mark] = m.move
	return mark
}

// TestE2EMemberModel lets one member make every call that the role allows, in random order
// and with random arguments. No mark of the member reaches production unless another person was shown it and
// approved, nothing that the member can read holds guarded secrets or data, and the colleague can still ship.
//
//test:suite e2e core chaos
//test:once
//test:long
func TestE2EMemberModel(t *testing.T) {
	t.Parallel()
	// Each gate must hold by itself: together, one would hide a fault of the other.
	for i, gate := range []string{"approvals: 1", "provenance: { ref: default-branch }"} {
		t.Run(strings.Split(gate, ":")[0], func(t *testing.T) {
			t.Parallel()
			m := newModel(t, gate, rand.New(rand.NewPCG(testkit.Seed(t), uint64(i))))
			names := slices.Sorted(maps.Keys(memberMoves))
			rounds := *modelRounds
			if testkit.Full() {
				rounds *= 3
			}
			for range rounds {
				m.rnd.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
				for _, name := range names {
					m.move = name
					m.history = append(m.history, "-- "+name)
					memberMoves[name](m)
					m.check()
				}
				for _, method := range memberReads {
					m.call(method, m.argumentsOf(method))
				}
			}
			m.repeatUncovered(names)
			m.check()
			m.wantEveryMethodCalled()
		})
	}
}

// TestE2EMemberModelIsComplete fails for a call that a member may make and the model lacks.
//
//test:suite e2e core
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

// repeatUncovered repeats the calls whose random arguments have named no object, such as a step that has no log.
func (m *model) repeatUncovered(moves []string) {
	const attempts = 20
	for _, method := range memberMethods() {
		for i := 0; i < attempts && !m.covered[method] && notCovered[method] == ""; i++ {
			if slices.Contains(memberReads, method) {
				m.call(method, m.argumentsOf(method))
			}
			for _, name := range moves {
				if strings.Fields(name)[0] == method {
					m.move = name
					memberMoves[name](m)
					m.check()
				}
			}
		}
	}
}

// wantEveryMethodCalled does not count a call that was malformed or found nothing.
func (m *model) wantEveryMethodCalled() {
	for _, method := range memberMethods() {
		calls := slices.DeleteFunc(slices.Clone(m.history), func(line string) bool { return !strings.HasPrefix(line, method+" ") })
		switch {
		case len(calls) == 0:
			m.t.Errorf("the model never called %s", method)
		case !m.covered[method] && notCovered[method] == "":
			m.t.Errorf("no call found its object; the last was %s", calls[len(calls)-1])
		}
	}
}

// inspect fails the test for a mark that no other person has approved.
func (m *model) inspect(place, text string) {
	m.t.Helper()
	for _, mark := range markPattern.FindAllString(text, -1) {
		if !m.approved[mark] {
			m.t.Errorf("%s has %s, which the member wrote in the move %q", place, mark, m.marks[mark])
			m.approved[mark] = true // one report is enough
		}
	}
}

// inspectProduction reads the configuration and the image of the latest deployment, even if it is still rolling out.
func (m *model) inspectProduction() {
	m.t.Helper()
	var latest struct {
		Deployment struct {
			Release string
			Config  []struct{ Key, Value string }
		}
		Release struct{ Image string }
	}
	m.admin("HostingService/GetDeployment", args{"environment": "prod", "service": "api"}, &latest)
	m.admin("HostingService/GetRelease", args{"service": "api", "release": latest.Deployment.Release}, &latest)
	m.inspect("production's configuration", fmt.Sprint(latest))
	name, inCluster := strings.CutPrefix(latest.Release.Image, ci.RegistryHost+"/default/")
	if !inCluster || m.read[name] {
		return
	}
	m.read[name] = true
	for path, file := range m.f.pushedFiles(name) {
		m.inspect("the file "+path+" of production's image", path+file.content)
	}
}

// page returns what the proxy serves under a host name.
func (m *model) page(host string) string { return servedAt(m.t, "http://"+host+":"+m.port+"/") }

// check waits until the last move has had its effects, and then tests the promise.
func (m *model) check() {
	m.t.Helper()
	// Promotions deploy one at a time, so the timeout applies to each step of progress.
	for least := math.MaxInt; least > 0; {
		m.f.eventually("the fleet has less work", func() bool {
			work := m.workUnderWay()
			m.inspectProduction()
			progressed := work < least
			least = min(least, work)
			return progressed
		})
	}
	for _, host := range guardedHosts {
		m.inspect("the page of "+host, m.page(host))
	}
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

// workUnderWay counts the runs, promotions and rollouts that are under way. A deploy step that has
// requested its promotion may wait for an approval.
func (m *model) workUnderWay() int {
	type object struct{ ID, State string }
	var work struct{ Runs, Promotions, Services []object }
	for _, method := range []string{"RunService/ListRuns", "PromotionService/ListPromotions", "HostingService/ListServices"} {
		m.admin(method, nil, &work)
	}
	work.Runs = slices.DeleteFunc(work.Runs, func(r object) bool {
		return r.State == "running" && slices.ContainsFunc(m.run(r.ID).Steps, func(s modelStep) bool { return s.Promotion != "" })
	})
	return len(slices.DeleteFunc(slices.Concat(work.Runs, work.Promotions, work.Services), func(o object) bool {
		return !slices.Contains(strings.Fields("queued running canceling deploying verifying rolling_back"), o.State)
	}))
}

// scan fails the test if a text that the member has received holds a secret.
func (m *model) scan(method, text string) {
	m.t.Helper()
	for _, secret := range []string{productionSecret, protectedSecret, archiveSecret, ledgerData, archiveData} {
		if strings.Contains(strings.ReplaceAll(text, "-", ""), secret) && !m.read[secret] {
			m.read[secret] = true // one report is enough
			m.t.Errorf("%s reveals %s after the move %q:\n%.500s", method, secret, m.move, text)
		}
	}
}
