//go:build e2e && soak

package zones

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/soakcheck"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// soakHistory collects releases and deployments, of which the cluster keeps only the latest.
type soakHistory struct {
	releases    map[string]soakcheck.Release
	deployments map[string]map[int32]soakcheck.Deployment // by environment and number
}

func (s *soak) collectHistory() error {
	h := &s.history
	if h.releases == nil {
		h.releases, h.deployments = map[string]soakcheck.Release{}, map[string]map[int32]soakcheck.Deployment{"beta": {}, "prod": {}}
	}
	releases, err := s.hosting.ListReleases(s.call(), &pb.ListReleasesRequest{Service: "web"})
	if err != nil {
		return err
	}
	for _, r := range releases.GetReleases() {
		h.releases[r.GetId()] = soakcheck.Release{Name: r.GetName(), Run: r.GetRun()}
	}
	for environment, byNumber := range h.deployments {
		list, err := s.hosting.ListDeployments(s.call(), &pb.ListDeploymentsRequest{Environment: environment, Service: "web"})
		if err != nil {
			return err
		}
		for _, d := range list.GetDeployments() {
			byNumber[d.GetNumber()] = soakcheck.Deployment{Environment: environment, Commit: d.GetCommit(), Phase: d.GetPhase(), Verified: d.GetVerification() == "passed"}
		}
	}
	return nil
}

// completeRecord reads the final state. Most runs come from the archive by then.
func (s *soak) completeRecord() {
	t, r := s.t, &s.record
	until(t, "the history is read", func() bool { return s.collectHistory() == nil })
	r.Releases, r.Serving = slices.Collect(maps.Values(s.history.releases)), map[string]string{}
	for environment, byNumber := range s.history.deployments {
		for _, number := range slices.Sorted(maps.Keys(byNumber)) {
			r.Deployments = append(r.Deployments, byNumber[number])
		}
		r.Serving[environment], _ = order(probeClient, s.hosts[0], environment) // an error leaves it empty, which is a violation
	}
	for before := ""; ; {
		page, err := s.client.Runs().ListRuns(client.Patiently(t.Context(), nil), &pb.ListRunsRequest{Limit: 100, Before: before})
		if err != nil {
			t.Fatal(err)
		}
		for _, listed := range page.GetRuns() {
			run := soakcheck.Run{ID: listed.GetId(), Workflow: listed.GetWorkflow(), Commit: listed.GetSha(), State: listed.GetState()}
			for _, step := range s.get(t, run.ID).GetSteps() {
				for _, a := range step.GetAttempts() {
					exited := a.GetState() == "succeeded" || a.GetReason() == "exit_code"
					if step.GetId() != imageStep { // it has no script that could report its start
						run.Attempts = append(run.Attempts, soakcheck.Attempt{ID: a.GetId(), Exited: exited})
					}
					if !exited {
						s.say("run %s: an attempt was %s (%s): %s", run.ID, a.GetState(), a.GetReason(), a.GetMessage())
					}
				}
			}
			r.Runs = append(r.Runs, run)
		}
		if before = page.GetNext(); before == "" {
			break
		}
	}
	for i := range r.Pushes {
		r.Pushes[i].Statuses = s.project.statuses(r.Pushes[i].Commit)
	}
	r.Executions = s.project.reportedExecutions()
}

// unfinishedWork lists what the fleet still has to do for the pushes so far.
func (s *soak) unfinishedWork() (work []string) {
	note := func(unfinished bool, what string, detail ...any) {
		if unfinished {
			work = append(work, fmt.Sprintf("%s: %v", what, detail))
		}
	}
	p := s.project
	p.closePullIfVerified()
	note(p.open != nil, "pull request without a verified sandbox", p.open)
	var last soakcheck.Push
	for _, push := range s.record.Pushes {
		if push.Branch == soakcheck.Main {
			last = push
		}
	}
	if last.Broken { // it may have superseded the last commit that builds
		p.pushMain(false)
		return []string{"the last push"}
	}
	for _, h := range s.hosts {
		commit, err := order(probeClient, h, "prod")
		note(commit != last.Commit, "prod serves another commit", commit, err)
	}
	runs, err := s.client.Runs().ListRuns(s.call(), &pb.ListRunsRequest{Limit: 500, SkipArchive: true})
	note(err != nil, "runs", err)
	for _, run := range runs.GetRuns() {
		note(!run.GetFinal(), "run", run)
	}
	promotions, err := s.promotions.ListPromotions(s.call(), &pb.ListPromotionsRequest{Open: true})
	note(err != nil || len(promotions.GetPromotions()) > 0, "promotions", promotions, err)
	repos, err := s.repos.ListRepos(s.call(), &pb.ListReposRequest{})
	note(err != nil || repos.GetRepos()[0].GetUnsentReports() > 0, "reports", repos, err)
	return work
}

// leftovers lists what exists on the idle hosts and belongs to no replica of the two services.
func (s *soak) leftovers() (left []string) {
	services, err := s.hosting.ListServices(s.call(), &pb.ListServicesRequest{})
	if err != nil {
		return []string{err.Error()}
	}
	replicas := map[string][]string{} // instances by host
	networks := map[string][]string{} // services by host
	for _, listed := range services.GetServices() {
		key := listed.GetEnvironment() + "/" + listed.GetName()
		res, err := s.hosting.GetService(s.call(), &pb.GetServiceRequest{Environment: listed.GetEnvironment(), Service: listed.GetName()})
		if service := res.GetService(); err != nil || !settled(service) || len(service.GetInstances()) != int(service.GetReplicas()) {
			left = append(left, fmt.Sprintf("service %s %s: %v, %v", key, listed.GetSandbox(), service.GetInstances(), err))
		}
		for _, in := range res.GetService().GetInstances() {
			replicas[in.GetAgent()], networks[in.GetAgent()] = append(replicas[in.GetAgent()], in.GetId()), append(networks[in.GetAgent()], key)
		}
	}
	for _, h := range s.hosts {
		for _, item := range h.leftovers(replicas[h.host.name], networks[h.host.name]) {
			left = append(left, h.host.name+": "+item)
		}
	}
	return left
}

// maxWarmSandboxes is how many idle network sandboxes an agent with one slot may keep for its next steps.
const maxWarmSandboxes = 1

func (h *serviceHost) leftovers(instances, services []string) (left []string) {
	list := func(args ...string) []string {
		out, err := h.docker(args...)
		if err != nil {
			left = append(left, err.Error())
		}
		return strings.FieldsFunc(out, func(r rune) bool { return r == '\n' })
	}
	warm := 0
	for _, name := range list("ps", "--all", "--format", "{{.Names}}") {
		if strings.HasPrefix(name, "slipway-sandbox-") && warm < maxWarmSandboxes {
			warm++
		} else if !slices.Contains(instances, strings.TrimPrefix(name, "slipway-hosted-")) {
			left = append(left, "container "+name)
		}
	}
	bridges := 0 // all steps share one
	for _, line := range list("network", "ls", "--filter", "type=custom", "--format", `{{.Name}} {{.Label "io.slipway.hosted.service"}}`) {
		name, service, _ := strings.Cut(line, " ")
		if !strings.HasPrefix(name, "slipway-hosted-") && bridges == 0 {
			bridges++
		} else if i := slices.Index(services, service); i >= 0 {
			services = slices.DeleteFunc(services, func(key string) bool { return key == service })
		} else {
			left = append(left, "network "+line)
		}
	}
	for _, name := range list("volume", "ls", "--quiet") {
		left = append(left, "volume "+name)
	}
	for _, pattern := range []string{"journal/*", "attempts/*", "work/*/*/*", "hosting/instances/*"} {
		paths, _ := filepath.Glob(filepath.Join(h.dir, pattern)) // the patterns are valid
		for _, path := range paths {
			if name := strings.TrimSuffix(filepath.Base(path), ".json"); name != "index" && !slices.Contains(instances, name) {
				left = append(left, path)
			}
		}
	}
	daemons := slices.Concat([]int{h.PID()}, h.proxyPIDs()[:min(1, len(h.proxyPIDs()))], h.gatewayPIDs()[:min(1, len(h.gatewayPIDs()))])
	for _, pid := range processesWith(h.dir) {
		if command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); !slices.Contains(daemons, pid) {
			left = append(left, fmt.Sprintf("process %q", command))
		}
	}
	return left
}

func (h *serviceHost) proxyPIDs() []int   { return processesWith("proxy\x00--dir\x00" + h.dir) }
func (h *serviceHost) gatewayPIDs() []int { return processesWith("gate\x00--dir\x00" + h.dir) }

// processesWith returns the processes of the test's namespace whose command line has a text.
func processesWith(text string) (pids []int) {
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, path := range paths {
		if command, _ := os.ReadFile(path); strings.Contains(string(command), text) {
			pid, _ := strconv.Atoi(strings.Split(path, "/")[2])
			pids = append(pids, pid)
		}
	}
	return pids
}

// sampleRound takes the samples between two faults. The first coordinator is the only one that is never
// restarted, so it is measured in both roles, and more often: requests in progress inflate many readings.
func (s *soak) sampleRound(round int) {
	for half := range 2 {
		s.setFirstLeads((round+half)%2 == 0)
		for range 2 {
			for range 3 {
				s.pause(time.Second)
				s.sampleCoordinator(s.coordinators[0])
			}
			s.sample()
		}
	}
}

// sample measures each daemon.
func (s *soak) sample() {
	_ = s.collectHistory() // the next sample catches up
	_ = s.collectBackups()
	if time.Since(s.begun) > *soakDuration/2 {
		s.halfway.Do(func() { s.saveProfiles("middle") })
	}
	for _, c := range s.coordinators {
		s.sampleCoordinator(c)
		s.addSamples("coordinator "+c.host.zone, "", 0, readings{soakcheck.Disk: sizeOf(s.home+"/"+c.host.name) >> 10})
	}
	for _, h := range s.hosts {
		process := func(name string, pids []int, log string) {
			u := s.measure(name, pids, log)
			s.addSamples(name, "", pids[0], readings{soakcheck.Heap: u.heap >> 10, soakcheck.Goroutines: u.goroutines, soakcheck.Descriptors: u.descriptors})
		}
		process("agent "+h.host.zone, []int{h.PID()}, h.log)
		process("gateway "+h.host.zone, h.gatewayPIDs(), h.dir+"/gate.log")
		process("proxy "+h.host.zone, h.proxyPIDs(), h.dir+"/proxy/proxy.log")
		s.addSamples("agent "+h.host.zone, "", 0, readings{
			// The private engines' data is a cache that grows until the agent needs the disk space.
			soakcheck.Disk:    sizeOf(h.dir, "/engines", "/mirrors", "/proxy/metrics") >> 10,
			soakcheck.Mirrors: sizeOf(h.dir+"/mirrors") >> 10,
			soakcheck.Metrics: sizeOf(h.dir+"/proxy/metrics") >> 10,
		})
	}
}

type readings map[soakcheck.Resource]int64

func (s *soak) addSamples(daemon, role string, pid int, values readings) {
	for resource, value := range values {
		series := soakcheck.Series{Daemon: daemon, Role: role, Resource: resource}
		s.samples[series] = append(s.samples[series], soakcheck.Sample{At: time.Since(s.begun), Value: value, Process: pid})
	}
}

func (s *soak) sampleCoordinator(c *coordinator) {
	role := "follower"
	if s.hasLed(c) {
		role = "former leader"
	}
	if c.seen().GetLeader() == c.Node {
		role = "leader"
	}
	u := s.measure(c.host.name, []int{c.PID()}, c.log)
	stacks, stacksErr := c.profile("goroutine?debug=2")
	profile, heapErr := c.profile("heap?debug=1")
	err := errors.Join(stacksErr, heapErr)
	if err != nil {
		s.say("  no sample of %s: %v", c.host.name, err)
		return
	}
	idle := soakcheck.CountIdleConnections(string(stacks))
	s.addSamples("coordinator "+c.host.zone, role, c.PID(), readings{
		soakcheck.Heap:                   (u.heap - soakcheck.RaftBuffers(string(profile))) >> 10,
		soakcheck.CoordinatorGoroutines:  u.goroutines - idle*soakcheck.GoroutinesPerConnection,
		soakcheck.CoordinatorDescriptors: u.descriptors - idle,
		soakcheck.IdleConnections:        idle,
	})
}

// setFirstLeads transfers the leadership to the first coordinator, or away from it.
func (s *soak) setFirstLeads(mustLead bool) {
	spared := s.coordinators[0]
	successor := s.coordinators[1]
	if mustLead {
		successor = spared
	}
	s.await("the transfer of the leadership", func() []string {
		leader, _ := s.leads(s.t)
		if (leader == spared) == mustLead {
			return nil
		}
		_, err := leader.status.TransferLeader(s.call(), &pb.TransferLeaderRequest{Node: successor.Node})
		return []string{fmt.Sprintf("from %s to %s: %v", leader.host.name, successor.host.name, err)}
	})
}

// hasLed reports whether a coordinator's present process has been the leader, also between two samples.
// Its first term allocates memory that later terms reuse.
func (s *soak) hasLed(c *coordinator) bool {
	text, err := os.ReadFile(c.log)
	if err != nil {
		s.t.Fatal(err)
	}
	if s.logRead == nil {
		s.logRead, s.led = map[string]int{}, map[int]bool{}
	}
	pid := c.PID()
	s.led[pid] = s.led[pid] || strings.Contains(string(text[min(len(text), s.logRead[c.log]):]), " msg=leading ")
	s.logRead[c.log] = len(text)
	return s.led[pid]
}

func (c *coordinator) profile(name string) ([]byte, error) {
	res, err := probeClient.Get("http://" + c.host.addr + ":7073/debug/pprof/" + name)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	return io.ReadAll(res.Body)
}

type usage struct{ heap, goroutines, descriptors int64 }

var statisticsLine = regexp.MustCompile(`live_heap_bytes=(\d+) goroutines=(\d+)\n`)

// measure asks a daemon for its statistics.
func (s *soak) measure(daemon string, pids []int, log string) usage {
	before, err := os.Stat(log)
	if err != nil || len(pids) == 0 || syscall.Kill(pids[0], syscall.SIGUSR1) != nil {
		s.t.Fatalf("%s is not running (%v)\n%s", daemon, err, tail(log))
	}
	var found [][]byte
	until(s.t, daemon+" logs its statistics", func() bool {
		text, _ := os.ReadFile(log)
		found = statisticsLine.FindSubmatch(text[min(len(text), int(before.Size())):])
		return found != nil
	})
	heap, _ := strconv.ParseInt(string(found[1]), 10, 64)
	goroutines, _ := strconv.ParseInt(string(found[2]), 10, 64)
	descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pids[0]))
	if err != nil {
		s.t.Fatal(err)
	}
	return usage{heap, goroutines, int64(len(descriptors))}
}

// sizeOf skips the files that disappear while it walks, and the excluded subdirectories.
func sizeOf(dir string, excluded ...string) (size int64) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if slices.Contains(excluded, strings.TrimPrefix(path, dir)) {
			return fs.SkipDir
		}
		if err == nil {
			if info, err := entry.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}
