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

	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	sandboxImageName = "slipway/sandbox"
	// labelSandboxImage marks the images of sandboxes; its value is their tag.
	labelSandboxImage = "io.slipway.sandbox-image"
)

// makeSandbox makes and starts one sandbox. What a failure leaves is removed, or
// else found by Sweep.
func (r *Runtime) makeSandbox(ctx context.Context, name string) (*sandbox, error) {
	if r.init() == "" {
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
	cfg, host := r.sandbox(name, image, gateway)
	if _, err = r.api().ContainerCreate(long, cfg, host, nil, nil, name); err == nil && ctx.Err() == nil {
		err = r.api().ContainerStart(long, name, container.StartOptions{})
	}
	if err == nil {
		s := r.see(long, name)
		s.servers = servers
		return s, nil
	}
	// Image and network may have been deleted since.
	r.forgetNetwork()
	r.forgetSandboxImage()
	return nil, errors.Join(err, r.removeContainer(long, name))
}

// sandbox is a container with as little as possible but a network. Steps that join
// it get its names of hosts and its own name too.
func (r *Runtime) sandbox(name, image, gateway string) (*container.Config, *container.HostConfig) {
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
	r.attach(host, gateway)
	return cfg, host
}

// sandboxImage returns the id of the image of this agent's init, which it loads
// unless the engine has it. Images of other versions go then, as far as nobody
// uses them.
func (r *Runtime) sandboxImage(ctx context.Context) (string, error) {
	r.imageMu.Lock()
	defer r.imageMu.Unlock()
	if r.image != "" {
		return r.image, nil
	}
	program, err := os.ReadFile(r.cfg.Init)
	if err != nil {
		return "", fmt.Errorf("cannot read the init for network sandboxes: %w", err)
	}
	sum := sha256.Sum256(program)
	tag := hex.EncodeToString(sum[:8])
	name := sandboxImageName + ":" + tag
	found, err := r.api().ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		if err = r.loadSandboxImage(ctx, name, tag, program); err == nil {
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

func (r *Runtime) loadSandboxImage(ctx context.Context, name, tag string, program []byte) error {
	archive, err := sandboxArchive(name, tag, program)
	if err != nil {
		return err
	}
	answer, err := r.api().ImageLoad(ctx, bytes.NewReader(archive))
	if err != nil {
		return err
	}
	return errors.Join(pullEnd(answer.Body), answer.Body.Close())
}

// removeOldImages deletes the images of other versions of the init; the engine
// refuses where a container uses one, and who still needs one loads it again.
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

// sandboxArchive is what `docker save` would make of an image that holds the
// program and nothing else. The same program always makes the same image.
func sandboxArchive(name, tag string, program []byte) ([]byte, error) {
	layer, err := archive(file{"slipway-init", 0o755, program})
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
