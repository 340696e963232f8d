package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	sandboxImageName = "slipway/sandbox"
	// labelSandboxImage marks the images of sandboxes; its value is their tag.
	labelSandboxImage = "io.slipway.sandbox-image"
)

// createSandbox creates and starts a sandbox. After a failure it removes the container, or leaves
// that to Sweep.
func (r *Runtime) createSandbox(ctx context.Context, name string) (*sandbox, error) {
	if r.initPath() == "" {
		return nil, ci.Errorf(ci.Unavailable, "the engine cannot run slipway-init")
	}
	gateway, err := r.Gateway(ctx)
	if err != nil {
		return nil, err
	}
	image, err := r.sandboxImage(ctx)
	if err != nil {
		return nil, err
	}
	long, cancel := linger(ctx)
	defer cancel()
	servers := r.pool.nameServers()
	cfg, host := r.sandboxConfig(name, image, gateway)
	if _, err = r.api().ContainerCreate(long, cfg, host, nil, nil, name); err == nil && ctx.Err() == nil {
		err = r.api().ContainerStart(long, name, container.StartOptions{})
	}
	if err == nil {
		s := r.trackSandbox(long, name)
		s.servers = servers
		return s, nil
	}
	// Image and network may have been deleted since.
	r.forgetNetwork()
	r.forgetSandboxImage()
	return nil, errors.Join(err, r.removeContainer(long, name))
}

// sandboxConfig describes a minimal container that only holds a network namespace. Steps that join
// it inherit its /etc/hosts and hostname.
func (r *Runtime) sandboxConfig(name, image, gateway string) (*container.Config, *container.HostConfig) {
	pids := int64(initThreads * 2)
	cfg := &container.Config{
		Image: image,
		Labels: map[string]string{
			LabelCluster: r.cfg.Cluster, LabelAgent: string(r.cfg.Agent), LabelSandbox: name,
		},
	}
	host := &container.HostConfig{
		LogConfig:      container.LogConfig{Type: "none"},
		ReadonlyRootfs: true,
		CapDrop:        []string{"ALL"},
		SecurityOpt:    []string{"no-new-privileges"},
		IpcMode:        "none",
		Init:           new(bool),
		Resources:      container.Resources{PidsLimit: &pids},
	}
	r.attachToBridge(host, gateway)
	return cfg, host
}

// sandboxImage returns the ID of the image that contains this agent's init. If the engine lacks it,
// sandboxImage loads it and removes unused images of other versions.
func (r *Runtime) sandboxImage(ctx context.Context) (string, error) {
	r.imageMu.Lock()
	defer r.imageMu.Unlock()
	if r.image != "" {
		return r.image, nil
	}
	binary, err := os.ReadFile(r.cfg.Init)
	if err != nil {
		return "", fmt.Errorf("cannot read the init for network sandboxes: %w", err)
	}
	sum := sha256.Sum256(binary)
	tag := hex.EncodeToString(sum[:8])
	name := sandboxImageName + ":" + tag
	found, err := r.api().ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		if err = r.loadSandboxImage(ctx, name, tag, binary); err == nil {
			r.removeOldImages(ctx, name)
			found, err = r.api().ImageInspect(ctx, name)
		}
	}
	if err != nil {
		return "", fmt.Errorf("cannot create the image %s of network sandboxes: %w", name, err)
	}
	r.image = found.ID
	return r.image, nil
}

func (r *Runtime) forgetSandboxImage() {
	r.imageMu.Lock()
	defer r.imageMu.Unlock()
	r.image = ""
}

func (r *Runtime) loadSandboxImage(ctx context.Context, name, tag string, binary []byte) error {
	archive, err := sandboxArchive(name, tag, binary)
	if err != nil {
		return err
	}
	answer, err := r.api().ImageLoad(ctx, bytes.NewReader(archive))
	if err != nil {
		return err
	}
	return errors.Join(awaitPull(answer.Body), answer.Body.Close())
}

// removeOldImages deletes the images of other init versions. The engine keeps those in use, and an
// agent that needs a deleted one loads it again.
func (r *Runtime) removeOldImages(ctx context.Context, current string) {
	all, err := r.api().ImageList(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("label", labelSandboxImage))})
	if err != nil {
		r.cfg.Log.Debug("cannot list the images of network sandboxes", "error", err)
	}
	for _, i := range all {
		for _, name := range i.RepoTags {
			if name != current && strings.HasPrefix(name, sandboxImageName+":") {
				_, err := r.api().ImageRemove(ctx, name, image.RemoveOptions{})
				r.cfg.Log.Debug("removing an old network sandbox image", "image", name, "error", err)
			}
		}
	}
}

// sandboxArchive returns a reproducible image that contains only binary, in the format of `docker save`.
func sandboxArchive(name, tag string, binary []byte) ([]byte, error) {
	layer, err := archive(file{"slipway-init", 0o755, binary})
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(layer)
	config, err := json.Marshal(map[string]any{
		"architecture": runtime.GOARCH, "os": "linux", "created": "1970-01-01T00:00:00Z",
		"config": map[string]any{
			"Entrypoint": []string{"/slipway-init", stepinit.PauseVerb}, "User": "65534:65534",
			"Labels": map[string]string{labelSandboxImage: tag},
		},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{"sha256:" + hex.EncodeToString(sum[:])}},
	})
	if err != nil {
		return nil, err
	}
	manifest, err := json.Marshal([]map[string]any{{"Config": "config.json", "RepoTags": []string{name}, "Layers": []string{"layer.tar"}}})
	if err != nil {
		return nil, err
	}
	return archive(file{"config.json", 0o644, config}, file{"layer.tar", 0o644, layer}, file{"manifest.json", 0o644, manifest})
}

type file struct {
	name string
	mode int64
	data []byte
}

func archive(files ...file) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		err := w.WriteHeader(&tar.Header{Name: f.name, Mode: f.mode, Size: int64(len(f.data)), Typeflag: tar.TypeReg})
		if err == nil {
			_, err = w.Write(f.data)
		}
		if err != nil {
			return nil, err
		}
	}
	return out.Bytes(), w.Close()
}
