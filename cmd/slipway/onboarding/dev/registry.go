package dev

import (
	"context"
	"net/http"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/cmd/slipway/builds/devregistry"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

// devImageQuota leaves the limit to the workstation's disk.
const devImageQuota = 1 << 40

// runRegistry serves the default tenant's images on loopback, without a login. Clients that
// connect earlier wait in the listener's queue.
func (f *devFleet) runRegistry(ctx context.Context) error {
	if _, ok := f.lead.wait(ctx); !ok {
		return nil
	}
	images, ok := f.images.wait(ctx)
	if !ok {
		return nil
	}
	if err := f.migrateImages(ctx, images); err != nil && ctx.Err() == nil {
		f.log.ErrorContext(ctx, "cannot copy the images of an earlier version to the bucket; the next start tries again", "error", err)
	}
	return serveHTTP(ctx, f.registry, devregistry.LoopbackOnly(images))
}

// migrateImages copies the images that an earlier version kept in files, once. The files stay
// for that version.
func (f *devFleet) migrateImages(ctx context.Context, images http.Handler) error {
	dir := f.data.path("registry")
	done := filepath.Join(dir, "migrated")
	if journal, err := os.Stat(filepath.Join(dir, "manifests.jsonl")); err != nil || journal.Size() == 0 {
		return nil
	}
	if _, err := os.Stat(done); err == nil {
		return nil
	}
	if err := devregistry.Export(ctx, dir, images, f.log); err != nil {
		return err
	}
	f.log.InfoContext(ctx, "copied the images of an earlier version to the bucket; their directory can be deleted", "directory", dir)
	return atomicfile.Write(done, []byte("These images were copied to the bucket. This directory can be deleted.\n"), 0o600)
}
