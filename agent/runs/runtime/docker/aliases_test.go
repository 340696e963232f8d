package docker

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

func TestAliasesRepeatTheWorkspaceAndItsCaches(t *testing.T) {
	t.Parallel()
	mounts := []runtime.Mount{
		{Source: "/srv/test", Target: "/srv/test"},
		{Source: "/copy/1", Target: "/srv/test/.venv"},
		{Source: "/copy/2", Target: "/srv/test-data"},
		{Source: "/copy/3", Target: "/srv/taken/cache"},
	}
	got := withAliases(mounts, []runtime.Mount{{Source: "/srv/test", Target: "/srv/install"}, {Source: "/srv/test", Target: "/srv/taken"}})
	want := slices.Concat(mounts, []runtime.Mount{{Source: "/srv/test", Target: "/srv/install"}, {Source: "/copy/1", Target: "/srv/install/.venv"}})
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
