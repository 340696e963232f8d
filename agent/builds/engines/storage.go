package engines

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/slipway-ci/slipway/agent/builds/layerstore"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// The storage drivers of engines.
const (
	overlayDriver = "overlay2"
	pluginDriver  = "slipway"   // see package layerstore
	snapshotter   = "overlayfs" // of the containerd image store
)

// nativeDiffSince is the first Docker version whose overlay2 exports correct layers in a user
// namespace. It is also the first that refuses storage plugins.
const nativeDiffSince = 27

// dockerdVersion returns the major version of the installed dockerd.
func dockerdVersion(ctx context.Context) (int, error) {
	version, err := exec.CommandContext(ctx, "dockerd", "--version").CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("cannot run dockerd: %w: %s", err, version)
	}
	return majorVersion(string(version)), nil
}

// majorVersion takes the output of `dockerd --version`. A build without a version counts as the newest.
func majorVersion(version string) int {
	var major int
	_, err := fmt.Sscanf(version, "Docker version %d.", &major)
	if err != nil {
		return math.MaxInt
	}
	return major
}

// storageFor returns the driver of a store for a major version of dockerd.
func storageFor(version int, containerdStore bool) string {
	switch {
	case containerdStore:
		return snapshotter
	case version < nativeDiffSince:
		return pluginDriver
	default:
		return overlayDriver
	}
}

// storageInfo is the part of an engine's answer to GET /info that describes its storage driver.
type storageInfo struct {
	Driver       string
	DriverStatus [][2]string
}

func (i storageInfo) isContainerd() bool {
	return slices.Contains(i.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"})
}

// check returns an error for an engine that has not got the wanted driver, or whose classic store would export layers by
// comparing sizes and times.
func (i storageInfo) check(wanted string) error {
	if i.Driver != wanted {
		return fmt.Errorf("dockerd uses the storage driver %s instead of %s; install the dockerd that the host's engine runs", i.Driver, wanted)
	}
	if i.isContainerd() || i.Driver == pluginDriver || slices.Contains(i.DriverStatus, [2]string{"Native Overlay Diff", "true"}) {
		return nil
	}
	return fmt.Errorf("dockerd's storage driver %s has no native overlay diff on this host, so its images could lack changed files; "+
		"use a released Docker version and the distribution's kernel", i.Driver)
}

// ownData creates the engine's data directory. The data is only a cache, and is deleted if it
// belongs to another range of IDs or another storage driver.
func ownData(dir string, root int, driver string) error {
	info, err := os.Stat(dir)
	sameOwner := err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == root
	if sameOwner && driverOf(dir) == driver {
		return nil
	}
	return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o711), os.Chown(dir, root, root))
}

// driverOf returns the storage driver of a data directory. Only the classic store's drivers leave a mark of their own.
func driverOf(dir string) string {
	for _, driver := range []string{pluginDriver, overlayDriver} {
		_, err := os.Lstat(filepath.Join(dir, "image", driver))
		if err == nil {
			return driver
		}
	}
	return snapshotter
}

// NoteHostStore asks the host's engine for its kind of image store. Call it before the first Reserve; Sweep repeats it.
// If the engine does not answer, the last answer stays.
func (m *Manager) NoteHostStore(ctx context.Context) {
	if len(m.all()) == 0 {
		return // the first engine's start asks
	}
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	var info storageInfo
	err := call(ctx, m.cfg.HostSocket, http.MethodGet, "/info", nil, &info)
	if err == nil {
		m.hostContainerd.Store(new(info.isContainerd()))
	}
}

// hasOtherStore reports whether an engine's kind of store differs from the host's. Such an engine gets no
// new attempts. It supplies the images that it holds, and is then deleted.
func (m *Manager) hasOtherStore(p paths) bool {
	host := m.hostContainerd.Load()
	r, err := readRecord(p)
	return host != nil && err == nil && r.ContainerdStore != *host
}

// serveLayers runs the storage plugin inside an engine, where dockerd finds it by its name.
func serveLayers(tasks *lifecycle.Tasks) error {
	const pluginDir = "/run/docker/plugins"
	err := os.Mkdir(pluginDir, 0o700)
	if err != nil {
		return err
	}
	listener, err := net.Listen("unix", filepath.Join(pluginDir, pluginDriver+".sock"))
	if err != nil {
		return err
	}
	server := &http.Server{Handler: layerstore.Handler(filepath.Join(dataDir, pluginDriver))}
	tasks.Go("layers", func(ctx context.Context) {
		defer context.AfterFunc(ctx, func() { _ = server.Close() })()
		_ = server.Serve(listener) // dockerd reports a plugin that does not answer
	})
	return nil
}
