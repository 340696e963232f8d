package bridge

import (
	"context"
	"errors"
	"maps"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
)

type engine struct {
	mtu string
	err error
}

func (e engine) NetworkInspect(context.Context, string, network.InspectOptions) (network.Inspect, error) {
	return network.Inspect{Options: map[string]string{MTUOption: e.mtu, "com.docker.network.bridge.name": "docker0"}}, e.err
}

func TestOptionsInheritOnlyACustomMTU(t *testing.T) {
	t.Parallel()
	own := map[string]string{"own": "option"}
	for e, want := range map[engine]map[string]string{
		{mtu: "1380"}:                 {"own": "option", MTUOption: "1380"},
		{mtu: "1500"}:                 own,
		{err: errdefs.ErrNotFound}:    own,
		{err: errors.New("no reply")}: nil,
	} {
		if got, err := Options(t.Context(), e, own); !maps.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("engine %v: options %v, error %v", e, got, err)
		}
	}
}
