package engines

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/slipway-ci/slipway/agent/internal/builds/layerstore"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// The storage drivers of engines.
const (
	overlayDriver = "overlay2"
	pluginDriver  = "slipway" // see package layerstore
)

// nativeDiffSince is the first Docker version whose overlay2 exports correct layers in a user
// namespace. It is also the first that refuses storage plugins.
const nativeDiffSince = 27

// chooseStorage returns the driver for the installed dockerd.
func chooseStorage(ctx context.Context) (string, error) {
	version, err := exec.CommandContext(ctx, "dockerd", "--version").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("cannot run dockerd: %w: %s", err, version)
	}
	return storageFor(string(version)), nil
}

// storageFor takes the output of `dockerd --version`.
func storageFor(version string) string {
	var major int
	_, err := fmt.Sscanf(version, "Docker version %d.", &major)
	if err == nil && major < nativeDiffSince {
		return pluginDriver
	}
	return overlayDriver
}

// storageInfo is the part of an engine's answer to GET /info that describes its storage driver.
type storageInfo struct {
	Driver       string
	DriverStatus [][2]string
}

// check returns an error for an engine that would export layers by comparing sizes and times.
func (i storageInfo) check() error {
	if i.Driver == pluginDriver || slices.Contains(i.DriverStatus, [2]string{"Native Overlay Diff", "true"}) {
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
	_, err = os.Lstat(filepath.Join(dir, "image", driver))
	if sameOwner && err == nil {
		return nil
	}
	return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o711), os.Chown(dir, root, root))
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
