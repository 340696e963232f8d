package decide

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

// simulation applies decisions as the controller does.
type simulation struct {
	Input
	quota int
}

func newSimulation(rule service.Autoscale, replicas, quota int) *simulation {
	fits := func(n int) bool { return n <= quota }
	return &simulation{Input{Rule: rule, Replicas: replicas, Now: 1, MayShrink: true, Fits: fits}, quota}
}

func (s *simulation) step(load Load) Decision {
	s.Now, s.Load = s.Now.Add(telemetry.Interval), load
	d := Replicas(s.Input)
	if s.Calm = d.Calm; d.Replicas != s.Replicas {
		s.Replicas, s.ChangedAt = d.Replicas, s.Now
	}
	return d
}

func randomSimulation(r *rand.Rand) *simulation {
	least := 1 + r.IntN(4)
	rule := service.Autoscale{Min: least, Max: least + r.IntN(30), CPU: 30 + r.IntN(55)}
	rule.DownAfter = time.Duration(10+r.IntN(200)) * time.Second
	return newSimulation(rule, rule.Clamp(r.IntN(30)), r.IntN(40))
}

func TestReplicasProperties(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		s, demand := randomSimulation(r), 0.0
		type measured struct {
			at   ci.ClusterTime
			need float64
		}
		var trusted []measured // since the last change, leader change, or incomplete measurement
		for range 400 {
			if r.IntN(40) == 0 {
				demand = r.Float64() * 2000
			}
			load := Load{CPU: demand * (0.8 + 0.4*r.Float64()), Starting: r.IntN(100) == 0}
			if r.IntN(100) == 0 {
				load = Load{Missing: "a host is down", CPU: r.Float64() * 5000}
			}
			if r.IntN(100) == 0 {
				s.Calm, trusted = Calm{}, nil // a new leader
			}
			before, need := s.Input, load.CPU/float64(s.Rule.CPU)
			d := s.step(load)
			if trusted = append(trusted, measured{s.Now, need}); load.Missing != "" || load.Starting {
				trusted = nil
			}
			fail := func(problem string) { t.Fatalf("seed %d: %s: %+v and %+v gave %+v", seed, problem, before, load, d) }
			switch grew := d.Replicas > before.Replicas; {
			case d.Replicas == before.Replicas:
				if need > 1.1*float64(d.Replicas) && d.Replicas >= s.quota && d.Obstacle == "" {
					fail("the limit is not reported")
				}
				continue
			case d.Replicas != s.Rule.Clamp(d.Replicas) || grew && d.Replicas > s.quota:
				fail("beyond the limits")
			case load.Missing != "" || d.Reason == "":
				fail("changed without metrics")
			case grew && (need <= 1.1*float64(before.Replicas) || before.ChangedAt != 0 && s.Now.Sub(before.ChangedAt) < Window(s.Rule)):
				fail("grew within the tolerance or the window")
			case !grew && (len(trusted) == 0 || s.Now.Sub(trusted[0].at) < s.Rule.DownAfter):
				fail("shrank without a complete period")
			case !grew:
				for _, m := range trusted {
					if s.Now.Sub(m.at) <= s.Rule.DownAfter && m.need > float64(d.Replicas) {
						fail("removed a replica that was needed")
					}
				}
			}
			trusted = nil
		}
	}
}

func TestNoisyLoadSettlesWithoutFlapping(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		s, demand := randomSimulation(r), r.Float64()*1500
		var grew, shrank bool
		for range 300 {
			before := s.Replicas
			s.step(Load{CPU: demand * (0.95 + 0.1*r.Float64())})
			grew, shrank = grew || s.Replicas > before, shrank || s.Replicas < before
		}
		need := demand / float64(s.Rule.CPU)
		short := float64(s.Replicas) < need*0.95/1.1 && s.Replicas < min(s.Rule.Max, s.quota)
		if surplus := float64(s.Replicas) > need*1.05/0.9+1 && s.Replicas > s.Rule.Min; grew && shrank || short || surplus {
			t.Fatalf("seed %d: for a need of %.1f it grew (%v), shrank (%v) and ended with %+v", seed, need, grew, shrank, s.Input)
		}
	}
}

func TestReplicasExamples(t *testing.T) {
	t.Parallel()
	rule := service.Autoscale{Min: 2, Max: 20, CPU: 50, Requests: 100, DownAfter: time.Minute}
	for _, c := range []struct {
		load        Load
		quota, want int
		text        string
	}{
		{Load{CPU: 300, Requests: 10}, 99, 6, "CPU was 75% per instance, and the target is 50%"},
		{Load{CPU: 10, Requests: 500}, 99, 5, "requests were 125.0 per second and instance"},
		{Load{Requests: 1e12}, 99, 8, "requests were"},
		{Load{Requests: 800}, 5, 5, "the 5 replicas that the tenant's quota allows"},
		{Load{Requests: 800}, 1, 4, "the 4 replicas that the tenant's quota allows"},
		{Load{Missing: "a host is down"}, 99, 4, "because a host is down"},
	} {
		if d := newSimulation(rule, 4, c.quota).step(c.load); d.Replicas != c.want || !strings.Contains(d.Reason+d.Obstacle, c.text) {
			t.Errorf("%+v: got %+v", c, d)
		}
	}
}

func TestVerdict(t *testing.T) {
	t.Parallel()
	const early, due, late = -time.Second, time.Duration(0), time.Minute
	for _, c := range []struct {
		name                          string
		ok, errors, canceled, dropped uint64
		missing                       string
		overdue                       time.Duration
		want                          service.CanaryResult
	}{
		{name: "good, but still waiting", ok: 1000, overdue: early},
		{name: "exactly the limit", ok: 98, errors: 2, overdue: due, want: service.CanaryPassed},
		{name: "above the limit", ok: 97, errors: 3, overdue: due, want: service.CanaryFailed},
		{name: "a bad start may recover", ok: 47, errors: 3, overdue: early},
		{name: "clearly bad", errors: 10, overdue: early, want: service.CanaryFailed},
		{name: "retries hide the failures", ok: 50, dropped: 50, overdue: due, want: service.CanaryFailed},
		{name: "few requests, all failed", errors: 5, overdue: due, want: service.CanaryFailed},
		{name: "one error proves nothing", errors: 1, overdue: late, want: service.CanaryUnknown},
		{name: "the last requests are not stored yet", ok: 49, overdue: due},
		{name: "too few", ok: 49, overdue: late, want: service.CanaryUnknown},
		{name: "idle", overdue: late, want: service.CanaryUnknown},
		{name: "every client gave up", canceled: 1000, overdue: late, want: service.CanaryUnknown},
		{name: "a host may return", ok: 1000, missing: "down", overdue: due},
		{name: "a host is missing", ok: 1000, missing: "down", overdue: late, want: service.CanaryUnknown},
	} {
		values := telemetry.Values{Requests: [...]uint64{c.ok, 0, c.errors, c.canceled}, Dropped: c.dropped}
		if got := Verdict(Canary{Limit: 200, Values: values, Missing: c.missing, Overdue: c.overdue}); got.Result != c.want {
			t.Errorf("%s: got %+v, want %q", c.name, got, c.want)
		}
	}
}
