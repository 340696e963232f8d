package instance

import (
	"context"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestImageNamesFollowTheReleases(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	deployed := derive(t, "echo deployed >/v")
	earlier := derive(t, "echo earlier >/v")
	foreign := derive(t, "echo foreign >/v")
	var answer atomic.Pointer[func() ([]releaseimage.Local, error)]
	answers := func(err error, local ...releaseimage.Local) {
		answer.Store(new(func() ([]releaseimage.Local, error) { return local, err }))
	}
	answers(nil)
	h := newHost(t, func(cfg *Config) {
		cfg.Ask = func(_ context.Context, _ string, _, response any) (err error) {
			*response.(*[]releaseimage.Local), err = (*answer.Load())()
			return err
		}
	})
	a := wanting(assignment("true"), service.WantPrepare)
	a.Image = deployed
	h.assign(a)
	h.await(a, service.StatePrepared, "")

	// check returns once the manager's own loop has completed a check that began after the call.
	var checks atomic.Int64
	check := func(what string, want ...string) {
		t.Helper()
		reply := *answer.Load()
		answer.Store(new(func() ([]releaseimage.Local, error) {
			checks.Add(1)
			return reply()
		}))
		checks.Store(0)
		h.eventually("three checks have begun", func() bool {
			signal(h.m.names.unused)
			return checks.Load() >= 3
		})
		answer.Store(&reply)
		var named []string
		for _, id := range []string{deployed, earlier, foreign} {
			if exec.Command("docker", "image", "inspect", h.m.names.nameOf(id)).Run() == nil {
				named = append(named, id)
			}
		}
		if strings.Join(named, " ") != strings.Join(want, " ") {
			t.Fatalf("%s: the named images are %q, want %q", what, named, want)
		}
	}
	check("before the digest is stored", deployed)

	answers(nil, releaseimage.Local{ID: deployed}, releaseimage.Local{ID: earlier, Proven: true}, releaseimage.Local{ID: foreign})
	h.assign(wanting(a, service.WantStop))
	h.await(a, service.StateStopped, "")
	h.assign()
	h.eventually("the instance is gone", func() bool { return h.m.Len() == 0 })
	check("without an instance", deployed, earlier)

	answers(ci.Errorf(ci.Unavailable, "no coordinator answers"))
	h.stop()
	h.start()
	h.assign()
	check("after a restart during an outage", deployed, earlier)

	release, err := h.m.names.hold(t.Context(), earlier)
	if err != nil {
		t.Fatal(err)
	}
	answers(nil)
	check("during a transfer", earlier)
	release()
	check("without releases")
	if exec.Command("docker", "image", "inspect", deployed).Run() == nil {
		t.Error("the image has outlived its last name")
	}
}

func TestImageIsDeletedBeforeItHasAName(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	rebuilt := derive(t, "echo rebuilt >/v")
	var pulls atomic.Int64
	h := newHost(t, func(cfg *Config) {
		cfg.Ask = func(context.Context, string, any, any) error { return nil }
		cfg.Pull = func(context.Context, *service.Assignment, []ci.RegistryLogin) (Image, error) {
			id := rebuilt
			if pulls.Add(1) == 1 {
				id = "sha256:" + strings.Repeat("0", 64)
			}
			return Image{ID: id, Digest: id, Release: func() {}}, nil
		}
	})
	a := wanting(assignment("true"), service.WantPrepare)
	h.assign(a)
	digest := h.await(a, service.StatePrepared, "").Digest
	if digest != rebuilt {
		t.Errorf("the release is pinned to %s, want %s", digest, rebuilt)
	}
}
