package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// silentChanges lists the ops that may change a part of what a service runs without an event, and why.
var silentChanges = map[string]string{
	"service.reconcile volumes": "the first volume of a mount belongs to the deployment that has the event",
}

// desired describes what each service should run, by key and part. A database counts as a part of its service.
func desired(v *View) map[service.Key]map[string]string {
	all := map[service.Key]map[string]string{}
	for _, s := range v.Services() {
		owner := v.Service(s.Key.Owner())
		current := v.Deployment(s.Key, s.Current)
		if s.Removing || current == nil || owner == nil || owner.Removing {
			continue
		}
		if all[owner.Key] == nil {
			all[owner.Key] = map[string]string{}
		}
		parts := all[owner.Key]
		parts["deployment"] += fmt.Sprint(s.Key, s.Current, " ")
		for _, volume := range v.VolumesOf(s.Key) {
			if volume.Current() && !volume.Deleting {
				parts["volumes"] += volume.ID + " "
			}
		}
		if s != owner {
			continue
		}
		parts["replicas"] = fmt.Sprint(s.Replicas(current))
		for _, p := range current.Config.Processes {
			parts["replicas"] += fmt.Sprint(" ", s.Replicas(current.For(p.Name)))
		}
		for _, c := range EgressCuts(v, s.Key) {
			parts["egress"] += c.Target() + c.Allows
		}
		parts["hosts"] = strings.Join(v.Route(s.Key).Hosts, " ")
	}
	return all
}

// The generated logs have every op. Whichever of them changes what a service should run must give an event about that service.
func TestEveryChangeOfAServiceIsAnEvent(t *testing.T) {
	t.Parallel()
	silent := map[string]bool{}
	changes := map[string]bool{}
	for seed := range 4 {
		g := newLogGenerator(t, fmt.Sprint("events ", seed), Level)
		g.raise(Level)
		g.setUpPlatform()
		g.playPlatform(1000)
		g.playVariations()
		s := New()
		before := desired(s.View())
		for i, data := range g.log.Entries {
			entry, err := DecodeEntry(data)
			if err != nil {
				t.Fatal(err)
			}
			s.Apply(uint64(i+1), entry)
			after := desired(s.View())
			for _, part := range changedParts(before, after, func(service.Key) bool { return true }) {
				changes[part] = true
			}
			unannounced := func(k service.Key) bool { return !announced(s.rec.events, k) }
			for _, part := range changedParts(before, after, unannounced) {
				silent[entry.Commands[0].Op.Name()+" "+part] = true
			}
			before = after
		}
	}
	for _, change := range slices.Sorted(maps.Keys(silent)) {
		if silentChanges[change] == "" {
			t.Errorf("%s: the op changes this part of a service without an event; announce it, or add it to silentChanges", change)
		}
	}
	for _, part := range []string{"deployment", "volumes", "replicas", "hosts"} {
		if !changes[part] {
			t.Errorf("no op of the logs changes the %s of a service", part)
		}
	}
}

func changedParts(before, after map[service.Key]map[string]string, of func(service.Key) bool) (parts []string) {
	for _, side := range []map[service.Key]map[string]string{before, after} {
		for k, described := range side {
			for part := range described {
				if before[k][part] != after[k][part] && of(k) {
					parts = append(parts, part)
				}
			}
		}
	}
	return parts
}

func announced(events []ci.Event, k service.Key) bool {
	return slices.ContainsFunc(events, func(e ci.Event) bool {
		s := e.Service
		return s != nil && k == service.Key{Environment: s.Environment, Service: s.Name, Sandbox: s.Sandbox}
	})
}

// operatedWorld runs beta/api with a receiver for all events, an egress rule, an external peer, a process, a job and a volume.
func operatedWorld(t *testing.T, level int) *world {
	w := hostingWorld(t)
	w.must(&RaiseLevel{Level: level, Version: "v1"})
	w.deploy("d1", service.Config{
		Replicas: 1, Port: 80, Public: true, Notify: []ci.NotifyTarget{{Kind: ci.NotifyWebhook, Address: "https://hooks.example.com"}},
		Egress:    &service.Egress{Rules: []service.EgressRule{service.Destination("tcp", "10.20.0.7", 5432)}},
		Peers:     []service.Peer{{Name: "pay", URL: "https://10.40.0.1"}},
		Processes: []service.Process{{Name: "worker", Replicas: 1}},
	})
	return w
}

func egressPolicy(network string) *ApplyPolicy {
	egress := &service.Egress{Rules: []service.EgressRule{{Network: network}}}
	return &ApplyPolicy{Policy: policy.Policy{Name: "net", Egress: egress}, Text: network}
}

func TestOperationEvents(t *testing.T) {
	t.Parallel()
	retire := &RetireService{Tenant: "shop", Service: "api", Note: "unused"}
	remove := &RemoveService{Key: apiKey}
	deleted := &ReconcileService{Key: apiKey, Version: 3, Delete: true}
	oneOff := &StartJob{ID: "j", Key: apiKey, Job: service.OneOff, Deployment: 1, Command: []string{"secret"}}
	for _, c := range []struct {
		name  string
		setUp []Op
		op    Op
		want  string // the notifications, as "EVENT ENVIRONMENT: MESSAGE"
	}{
		{"scale", nil, &ScaleService{Key: apiKey}, "service.scaled beta: replicas: from 1 to 0"},
		{"scale a process", nil, &ScaleProcess{Key: apiKey, Process: "worker", Replicas: new(0)}, "service.scaled beta: replicas: from 1 to 0"},
		{"remove", nil, remove, "service.removed beta: "},
		{"retire", nil, retire, "service.retired beta: unused"},
		{"retire again", []Op{retire}, retire, ""},
		{"retire what runs nowhere", []Op{remove, deleted}, retire, "service.retired : unused"},
		{"reinstate", []Op{retire}, &ReinstateService{Tenant: "shop", Service: "api"}, "service.reinstated : "},
		{"remove the environment", []Op{retire, deleted}, &RemoveEnvironment{Environment: "beta"}, "environment.removed beta: "},
		{"one-off command", nil, oneOff, "job.started beta: run 1"},
		{"cancel it", []Op{oneOff}, &CancelJob{Key: apiKey, Job: service.OneOff, Number: 1}, "job.canceled beta: run 1"},
		{"a policy that cuts nothing", nil, egressPolicy("10.0.0.0/8"), ""},
		{
			"a policy cuts a peer", nil, egressPolicy("10.20.0.0/16"),
			"egress.changed beta: cluster policy net v1 allows 10.20.0.0/16, and cuts the external peer pay",
		},
		{
			"a policy cuts a rule", nil, egressPolicy("10.40.0.0/16"),
			"egress.changed beta: cluster policy net v1 allows 10.40.0.0/16, and cuts the egress rule 10.20.0.7:5432",
		},
		{
			"the policy is removed",
			[]Op{egressPolicy("10.20.0.0/16")},
			&RemovePolicy{Policy: "net"},
			"egress.changed beta: no policy cuts the external peer pay any more",
		},
		{
			"another domain", nil, &PutEnvironment{Environment: service.Environment{Name: "beta", Domain: "example.com"}},
			"hosts.changed beta: from api.beta.localhost to api.example.com",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			for level, want := range map[int]string{operationEventLevel: c.want, operationEventLevel - 1: ""} {
				w := operatedWorld(t, level)
				for _, op := range c.setUp {
					w.must(op)
				}
				earlier := AllServiceNotifications(w.s.View())
				w.must(c.op)
				var got []string
				for _, n := range AllServiceNotifications(w.s.View()) {
					if !slices.Contains(earlier, n) {
						got = append(got, fmt.Sprintf("%s %s: %s", n.Event, n.Service.Environment, n.Message))
					}
				}
				if strings.Join(got, "\n") != want {
					t.Errorf("at level %d: got %q, want %q", level, got, want)
				}
			}
		})
	}
}

func TestSimulateChangesNothing(t *testing.T) {
	t.Parallel()
	w := operatedWorld(t, Level)
	v, hash := w.s.View(), w.s.Hash()
	after, err := Simulate(v, user, time.Time{}, &RetireService{Tenant: "shop", Service: "api"})
	if err != nil || !after.Service(apiKey).Removing {
		t.Fatalf("the simulated retirement has not removed the service: %v", err)
	}
	if v.Service(apiKey).Removing || w.s.Hash() != hash {
		t.Error("the simulation has changed the state")
	}
	_, err = Simulate(v, user, time.Time{}, &RemoveEnvironment{Environment: "beta"})
	if ci.KindOf(err) != ci.Conflict {
		t.Errorf("removing an environment that is in use: got %v, want a conflict", err)
	}
}
