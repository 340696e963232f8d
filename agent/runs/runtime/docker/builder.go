package docker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"runtime"

	"github.com/containerd/errdefs"
)

// builderImageName is the root file system of build steps. The builder is mounted into it.
const builderImageName = "slipway/builder:1"

// resolveBuilder loads the builder's image unless the engine has it. The image has no digest to report.
func (r *Runtime) resolveBuilder(ctx context.Context) (localImage, error) {
	r.dropOrphanedTags(ctx)
	f, err := r.inspect(ctx, builderImageName)
	if errdefs.IsNotFound(err) {
		if err = r.loadBuilderImage(ctx); err == nil {
			f, err = r.inspect(ctx, builderImageName)
		}
		if err != nil {
			return localImage{}, infra(err, "create the image %s", builderImageName)
		}
	}
	f.digest = ""
	return f, err
}

func (r *Runtime) loadBuilderImage(ctx context.Context) error {
	layer, err := archive(file{"etc/passwd", 0o644, []byte("root:x:0:0::/:\n")})
	if err != nil {
		return err
	}
	sum := sha256.Sum256(layer)
	config, _ := json.Marshal(map[string]any{ // strings always encode
		"architecture": runtime.GOARCH, "os": "linux", "created": "1970-01-01T00:00:00Z", "config": map[string]any{},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{"sha256:" + hex.EncodeToString(sum[:])}},
	})
	manifest := []byte(`[{"Config":"config.json","RepoTags":["` + builderImageName + `"],"Layers":["layer.tar"]}]`)
	saved, err := archive(file{"config.json", 0o644, config}, file{"layer.tar", 0o644, layer}, file{"manifest.json", 0o644, manifest})
	if err != nil {
		return err
	}
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	answer, err := r.api().ImageLoad(ctx, bytes.NewReader(saved))
	if err != nil {
		return err
	}
	return errors.Join(awaitPull(answer.Body), answer.Body.Close())
}

// Built notes the images that a build step has named, as Used does. The cluster's registry has them, so
// disk clean-up treats them like images that the agent has pulled.
func (r *Runtime) Built(ctx context.Context, before map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, usedTimeout)
	defer cancel()
	for name, old := range before {
		if i, err := r.api().ImageInspect(ctx, name); err == nil && i.ID != old {
			r.ledger.mu.Lock()
			r.ledger.noteUseLocked(i.ID, true)
			r.ledger.mu.Unlock()
		}
	}
}
