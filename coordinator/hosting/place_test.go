package hosting

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestTooOldAgentKeepsItsInstancesAndGetsNoMore(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]service.Config{"stateless": config(2), "pinned by a volume": withVolume(config(1))} {
		w := newWorld(t, "a", "b")
		w.deploy("old", c)
		upgraded := w.view().Service(api).Instances[0].Agent
		for _, id := range []ci.AgentID{"a0", "a1"} {
			w.must(&state.SetCapabilities{ID: id, Incarnation: 1, Capabilities: []ci.Capability{"processes", "cache_versions"}})
		}
		w.must(w.request(api, "new", service.Settings{Config: c}))
		w.settle()
		if s := w.view().Service(api); !strings.Contains(s.Waiting, ci.UpgradeRemedy) || strings.Count(w.serving(), "old") != c.Replicas || strings.Contains(w.serving(), "new") {
			t.Fatalf("%s: %+v", name, s)
		}
		w.must(&state.SetCapabilities{ID: upgraded, Incarnation: 1, Capabilities: ci.Capabilities()})
		w.settle()
		w.wantServing(strings.TrimSpace(strings.Repeat("new ", c.Replicas)))
		for _, in := range w.view().Service(api).Instances {
			if in.Agent != upgraded {
				t.Errorf("%s: an instance is on the old agent %s", name, in.Agent)
			}
		}
	}
}

func TestClusterImageWaitsForAnAgentWithTheRegistry(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "a", "b")
	w.deploy("old", config(1))
	capable := w.view().Service(api).Instances[0].Agent
	w.must(w.request(api, ci.RegistryHost+"/shop/api:1", service.Settings{Config: config(2)}))
	w.settle()
	if s := w.view().Service(api); !strings.Contains(s.Waiting, "cannot pull from the cluster's registry") || len(s.Instances) != 1 {
		t.Fatalf("%+v", s)
	}
	w.must(&state.SetCapabilities{ID: capable, Incarnation: 1, Capabilities: append(ci.BaselineCapabilities(), ci.CapRegistry)})
	w.settle()
	if serving := w.serving(); strings.Count(serving, ci.RegistryHost) != 2 {
		t.Errorf("serving %s", serving)
	}
	for _, in := range w.view().Service(api).Instances {
		if in.Agent != capable {
			t.Errorf("an instance is on agent %s, which cannot pull its image", in.Agent)
		}
	}
}
