package dockerproxy

import (
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
)

func TestTraitsOfEngines(t *testing.T) {
	t.Parallel()
	containerd := [][]string{{"driver-type", "io.containerd.snapshotter.v1"}}
	for version, races := range map[string]bool{"26.1.5+dfsg1": true, "28.5.2": true, "29.2.1": true, "29.3.0": false, "29.10.1": false, "30.0.0-rc.1": false} {
		got := engineInfo{ServerVersion: version, DriverStatus: containerd}.traits()
		if got != (engineTraits{skipsEqualFiles: true, racesForNames: races}) {
			t.Errorf("%s with the containerd store has %+v", version, got)
		}
		got = engineInfo{ServerVersion: version, DriverStatus: [][]string{{"Supports d_type", "true"}}}.traits()
		if got != (engineTraits{}) {
			t.Errorf("%s with the classic store has %+v", version, got)
		}
	}
}

func TestABuildHasItsNameToItselfIfTheEngineRaces(t *testing.T) {
	t.Parallel()
	for _, races := range []bool{false, true} {
		records := imagenames.Dir(t.TempDir())
		err := records.Write(&imagenames.Record{ID: "mine", Step: "test"})
		if err != nil {
			t.Fatal(err)
		}
		p := &Proxy{cfg: Config{Names: &Names{Dir: string(records), Record: "mine"}}}
		p.knownTraits.Store(&engineTraits{racesForNames: races})
		names := newNameTable(p)
		plan, err := names.planBuild(buildOptions{exporters: []exporter{{Type: "moby", Attrs: map[string]string{"name": "app"}}}})
		if err == nil {
			err = plan.claim(t.Context(), &exchange{})
		}
		if err != nil {
			t.Fatal(err)
		}
		if names.claims.try(&claim{owner: "other", writes: []string{"app:latest"}}) == races {
			t.Errorf("the engine races: %t; another build may write the name: %t", races, races)
		}
		if !names.claims.try(&claim{owner: "other", writes: []string{"lib:latest"}}) {
			t.Error("a build of another name has to wait")
		}
	}
}
