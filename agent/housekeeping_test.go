package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// The directory of an unknown attempt is a leftover.
func TestLeftovers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sup, err := supervisor.New(supervisor.Deps{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "attempts", "01a"), 0o700); err != nil {
		t.Fatal(err)
	}
	items, err := attemptOwner{&agent{cfg: Config{Dir: dir}, sup: sup}}.Items(t.Context())
	if err != nil || len(items) != 1 || items[0].Name != "01a" || items[0].Kind != disk.Leftover {
		t.Errorf("%+v, %v", items, err)
	}
}

// oneImageEngine is a fake engine with a single image.
type oneImageEngine struct{ runtime.Reclaimer }

func (oneImageEngine) Usage(context.Context) ([]runtime.Kept, error) {
	return []runtime.Kept{{Kind: runtime.KeptImage, ID: "old"}}, nil
}

// Evicting an image frees space on the image disk, which may differ from the engine's data disk.
func TestImagesGoFromTheirDisk(t *testing.T) {
	t.Parallel()
	items, err := engineOwner{oneImageEngine{}, placeImages}.Items(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	disks := []disk.Usage{{Places: []string{placeAgent, placeImages}, Used: 99, Free: 1}, {Places: []string{placeDocker}, Used: 1, Free: 99}}
	if got := disk.Plan(disks, items, disk.Marks{Start: 75, Hard: 85}, time.Now()); len(got) != 1 {
		t.Errorf("from a full disk go %+v", got)
	}
}

const nobody = 65534

// asNobody calls do as a non-root agent, with a directory that it owns.
func asNobody(t *testing.T, do func(a *agent, dir string) error) {
	t.Helper()
	needs.Root(t)
	needs.Image(t, runtimetest.Image)
	dir, err := os.MkdirTemp("/tmp", "agent-") // every user can traverse its parents
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	pid1, err := containerInit(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Chown(dir, nobody, nobody), os.Chown(pid1, nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	engine, err := docker.New(docker.Config{Init: pid1, Cluster: "test-as-root", Agent: "test-as-root"})
	if err != nil {
		t.Fatal(err)
	}
	a := &agent{runtimes: &runtimes{engine: engine, watch: &engineWatch{ping: engine.Answers, log: slog.New(slog.DiscardHandler)}}}
	var g errgroup.Group
	g.Go(func() error {
		goruntime.LockOSThread() // the thread exits with the goroutine
		if err := unix.Setfsuid(nobody); err != nil {
			return err
		}
		return do(a, dir)
	})
	if err := errors.Join(g.Wait(), engine.Close(t.Context())); err != nil {
		t.Error(err)
	}
}

// A non-root agent can delete files that a container step created as root.
func TestRemoveAllOfRoot(t *testing.T) {
	testkit.Integration(t)
	asNobody(t, func(a *agent, dir string) error {
		left := filepath.Join(dir, "left")
		if err := asRoot(func() error { return os.MkdirAll(filepath.Join(left, "node_modules", "a"), 0o755) }); err != nil {
			return err
		}
		if os.RemoveAll(left) == nil {
			t.Error("nobody needs to be root for it")
		}
		err := a.removeAll(t.Context())(left)
		if _, err := os.Stat(left); !os.IsNotExist(err) {
			t.Errorf("it is still there: %v", err)
		}
		return err
	})
}

// A non-root agent can read files that a container step restricted to root.
func TestTakeOverOfRoot(t *testing.T) {
	testkit.Integration(t)
	asNobody(t, func(a *agent, dir string) error {
		report, work := filepath.Join(dir, "report"), filepath.Join(dir, "work")
		files := []string{filepath.Join(report, "outputs"), filepath.Join(work, "dist", "app.tar")}
		err := asRoot(func() error {
			return errors.Join(
				os.Mkdir(report, 0o777), os.MkdirAll(filepath.Dir(files[1]), 0o700),
				os.WriteFile(files[0], nil, 0o600), os.WriteFile(files[1], nil, 0o600),
			)
		})
		if err != nil {
			return err
		}
		if !hasUnreadable(report) || !hasUnreadable(work) {
			t.Error("nobody may read them")
		}
		err = a.takeOwnership(t.Context(), report, work)
		for _, name := range files {
			_, unread := os.ReadFile(name)
			err = errors.Join(err, unread)
		}
		if hasUnreadable(report) || hasUnreadable(work) {
			t.Error("the next look would take them over again")
		}
		return errors.Join(err, os.RemoveAll(work))
	})
}

// asRoot calls do as root, like a container step.
func asRoot(do func() error) error {
	var g errgroup.Group
	g.Go(do) // on another thread, whose user is still root
	return g.Wait()
}
