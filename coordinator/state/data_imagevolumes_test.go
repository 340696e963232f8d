package state

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestOnlyANewRolloutChecksTheVolumesOfItsImage(t *testing.T) {
	w := hostingWorld(t)
	refuses := func() bool {
		v := w.s.View()
		d := v.Deployment(apiKey, v.Service(apiKey).Last)
		covered := v.assignment(v.Agent("a1"), d, &service.Instance{Want: service.WantPrepare}).Covered
		return covered != nil && covered.Check([]string{"/cache"}) != nil
	}
	w.deploy("older", service.Config{Replicas: 1})
	if refuses() {
		t.Error("a deployment that serves cannot replace its instance")
	}
	w.must(&StartDeployment{ID: "restart", Key: apiKey, Kind: service.KindRestart})
	if !refuses() {
		t.Error("a restart may delete the data in the VOLUME")
	}
	w.must(&EndDeployment{Key: apiKey, Number: 2, Phase: service.PhaseFailed})
	w.deploy("corrected", service.Config{Replicas: 1, Temporary: []string{"/cache"}})
	w.must(&StartDeployment{ID: "back", Key: apiKey, Kind: service.KindRollback})
	if refuses() {
		t.Error("a rollback is refused for a VOLUME that the newer file calls temporary")
	}
}

func TestOnlyAOneOffCommandHasWithheldVolumes(t *testing.T) {
	w := hostingWorld(t)
	w.deploy("first", service.Config{Replicas: 1, Volumes: []service.Mount{{Name: "data", Path: "/data"}}})
	v := w.s.View()
	for process, want := range map[string][]string{"": nil, service.OneOff: {"/data"}} {
		a := v.assignment(v.Agent("a1"), v.Deployment(apiKey, 1), &service.Instance{Want: service.WantRun, Process: process, Task: process != ""})
		if !slices.Equal(a.WithheldVolumes, want) || len(a.Volumes)+len(a.WithheldVolumes) != 1 {
			t.Errorf("process %q has %v, and lacks %v", process, a.Volumes, a.WithheldVolumes)
		}
	}
}
