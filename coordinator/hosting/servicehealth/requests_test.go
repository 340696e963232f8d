package servicehealth

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/hosting/servicemetrics"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

// served is a bed whose host reports requests.
type served struct {
	*bed
	known map[service.Key]*traffic
}

// serve reports, at each poll for a time, that a deployment has answered requests. Deployment 0 stands for no instance.
func (b *served) serve(d time.Duration, deployment int, ok, failed uint64) {
	r := &Requests{Store: b.Store, Proposer: b.bed, Now: b.now, Log: slog.New(slog.DiscardHandler)}
	sample := telemetry.Sample{Series: telemetry.Series{Key: api, Tenant: "shop", Deployment: deployment}}
	sample.Requests[telemetry.OK], sample.Requests[telemetry.Error] = ok, failed
	for range d / pollEvery {
		time.Sleep(pollEvery)
		b.known = r.judgeAll(b.Context(), b.known, []servicemetrics.Reply{{Answer: telemetry.Answer{Totals: []telemetry.Sample{sample}}}})
	}
	synctest.Wait()
}

func (b *served) redeploy(release string) {
	b.must(&state.StartDeployment{ID: "d2", Key: api, Kind: service.KindDeploy, Release: release})
	s := b.Store.View().Service(api)
	instances := slices.Clone(s.Instances)
	for i := range instances {
		instances[i].Deployment = 2
	}
	b.must(&state.ReconcileService{Key: api, Version: s.Version, Phase: service.PhaseSucceeded, Instances: instances})
}

func TestRequestsDecideTheVerdict(t *testing.T) {
	const long = 10 * time.Minute
	fail := func(b *served) { b.serve(pollEvery, 1, 0, 10) }
	healthy, allFail := Status{State: Healthy}, Status{Failing, "100% of requests are failing"}
	for name, tt := range map[string]struct {
		story   func(b *served)
		verdict Status
		events  string
	}{
		"every request fails":      {fail, allFail, "failing"},
		"a few errors":             {func(b *served) { b.serve(pollEvery, 1, 1, 4); b.serve(long, 1, 0, 0) }, healthy, ""},
		"a low rate":               {func(b *served) { b.serve(long, 1, 1000, 8) }, healthy, ""},
		"a changing rate":          {func(b *served) { fail(b); b.serve(long, 1, 75, 25) }, Status{Failing, "25% of requests are failing"}, "failing"},
		"a rate near the limit":    {func(b *served) { fail(b); b.serve(long, 1, 1000, 8) }, Status{Failing, "1% of requests are failing"}, "failing"},
		"a recovery":               {func(b *served) { fail(b); b.serve(long, 1, 10, 0) }, healthy, "failing working"},
		"clients give up":          {func(b *served) { fail(b); b.serve(time.Hour, 1, 0, 0) }, allFail, "failing"},
		"a new leader":             {func(b *served) { fail(b); b.known = nil; b.serve(long, 1, 0, 0); fail(b) }, allFail, "failing"},
		"dropped connections":      {func(b *served) { b.serve(time.Minute, 0, 0, 10) }, allFail, "failing"},
		"a fix":                    {func(b *served) { fail(b); b.redeploy("r"); fail(b); b.serve(pollEvery, 2, 5, 0) }, healthy, "failing working"},
		"a fix without requests":   {func(b *served) { fail(b); b.redeploy("r"); b.serve(long, 2, 0, 0) }, healthy, "failing working"},
		"a fix that does not help": {func(b *served) { fail(b); b.redeploy("r"); b.serve(long, 2, 0, 1) }, allFail, "failing"},
		"one request in a long time": {func(b *served) {
			for range minEvidence {
				b.serve(pollEvery, 1, 0, 1)
				b.serve(long, 1, 0, 0)
			}
		}, allFail, "failing"},
		"the errors of an outage": {func(b *served) {
			b.run(0, 0)
			b.serve(time.Minute, 0, 0, 100)
			b.run(2, 0)
			b.serve(pollEvery, 0, 0, 100)
			b.serve(long, 1, 1, 0)
		}, healthy, "down recovered"},
		"an outage while it fails": {func(b *served) {
			fail(b)
			b.run(0, time.Minute)
			b.run(2, 0)
			b.serve(long, 1, 0, 10)
			b.serve(long, 1, 10, 0)
		}, healthy, "failing down working recovered"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &served{bed: newBed(t)}
				tt.story(b)
				v := b.Store.View()
				if got := Verdict(v, v.Service(api)); got != tt.verdict {
					t.Errorf("the verdict is %+v, want %+v", got, tt.verdict)
				}
				if got := Of(v, v.Service(api)); got != healthy {
					t.Errorf("the instances are %+v", got)
				}
				var events []string
				v.Events(state.EventCursor{}, func(_ state.EventCursor, _ time.Time, e *ci.Event) bool {
					if name, ok := strings.CutPrefix(string(e.Kind), "service."); ok {
						events = append(events, name)
					}
					return true
				})
				if got := strings.Join(events, " "); got != tt.events {
					t.Errorf("the events are %q, want %q", got, tt.events)
				}
			})
		})
	}
}

func TestImportantReceiverHearsOfFailingRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &served{bed: newBed(t)}
		down := []ci.NotifyEvent{ci.NotifyServiceDown}
		config := service.Config{Replicas: 2, Notify: []ci.NotifyTarget{
			{Address: "important", Events: down, ProductionEvents: []ci.NotifyEvent{ci.NotifyPromotionSucceeded}},
			{Address: "only down", Events: down},
		}}
		file := service.File{Service: "api", Default: service.Settings{Config: config}}
		b.must(&state.CreateRelease{Release: service.Release{ID: "r2", Tenant: "shop", Image: "api:2", File: file}})
		b.redeploy("r2")
		b.serve(time.Minute, 2, 0, 10)
		b.serve(5*time.Minute, 2, 10, 0)
		var got []string
		for _, n := range state.AllServiceNotifications(b.Store.View()) {
			if strings.HasPrefix(string(n.Event), "service.") {
				got = append(got, n.Service.To.Address+" "+string(n.Event))
			}
		}
		if want := []string{"important service.failing", "important service.working"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestAVerdictBelongsToARelease(t *testing.T) {
	replace := func(b *served) {
		b.serve(pollEvery, 1, 0, 10)
		file := service.File{Service: "api", Default: service.Settings{Config: service.Config{Replicas: 2}}}
		b.must(&state.CreateRelease{Release: service.Release{ID: "r2", Tenant: "shop", Image: "api:2", File: file}})
		b.redeploy("r2")
	}
	healthy := Status{State: Healthy}
	for name, tt := range map[string]struct {
		story   func(b *served)
		verdict Status
	}{
		"another release has just taken over": {replace, healthy},
		"late errors of the former release":   {func(b *served) { replace(b); b.serve(time.Minute, 1, 0, 10) }, healthy},
		"one error of the new release":        {func(b *served) { replace(b); b.serve(pollEvery, 2, 1, 1); b.serve(time.Hour, 2, 0, 0) }, healthy},
		"the new release fails too":           {func(b *served) { replace(b); b.serve(pollEvery, 2, 5, 5) }, Status{Failing, "50% of requests are failing"}},
		"errors of a canary":                  {func(b *served) { b.serve(time.Minute, 2, 0, 10) }, healthy},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &served{bed: newBed(t)}
				tt.story(b)
				v := b.Store.View()
				got := Verdict(v, v.Service(api))
				if got != tt.verdict {
					t.Errorf("the verdict is %+v, want %+v", got, tt.verdict)
				}
			})
		})
	}
}
