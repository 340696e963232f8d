//go:build e2e

package docker_test

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
)

// createBuildCache builds an image with two file layers and deletes it, which leaves build cache.
func createBuildCache(t *testing.T, engine *client.Client) {
	t.Helper()
	var source bytes.Buffer
	w := tar.NewWriter(&source)
	for name, body := range map[string][]byte{
		"Dockerfile": []byte("FROM scratch\nADD one /\nADD two /\n"),
		"one":        []byte(rand.Text()), "two": make([]byte, 1<<20),
	} {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(body))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(body); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	name := "built"
	res, err := engine.ImageBuild(t.Context(), &source, build.ImageBuildOptions{Version: build.BuilderBuildKit, Tags: []string{name}})
	if err != nil {
		t.Fatal(err)
	}
	said, err := io.ReadAll(res.Body)
	if err := errors.Join(err, res.Body.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := engine.ImageRemove(t.Context(), name, image.RemoveOptions{}); err != nil {
		t.Fatalf("%v; the build said\n%s", err, said)
	}
}

// Only the least recently used part is pruned. Later builds stay.
func TestE2EReclaimBuilds(t *testing.T) {
	t.Parallel()
	e := newEngine(t)
	cfg := newConfig()
	cfg.Host, cfg.Reclaim = e2eHost(e.dir), docker.ReclaimUsed
	r := open(t, cfg)
	engine, err := client.NewClientWithOpts(client.WithHost(cfg.Host), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	parts := func() []runtime.Kept {
		all, err := r.Usage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		all = slices.DeleteFunc(all, func(k runtime.Kept) bool { return k.Kind != runtime.KeptBuild })
		slices.SortFunc(all, func(a, b runtime.Kept) int { return a.Used.Compare(b.Used) })
		return all
	}
	for len(parts()) < 3 { // builds of one second are one part
		createBuildCache(t, engine)
		<-time.After(2 * time.Second) // the engine prunes by its own clock, which keeps advancing
	}
	for before := parts(); len(before) > 0; {
		t.Log(before)
		if err := r.Reclaim(t.Context(), before[0]); err != nil {
			t.Fatal(err)
		}
		// The engine prunes by age, so records from just after the part's second can go with it.
		// The next build is at least two seconds later.
		after, next := parts(), before[0].Used.Truncate(time.Second).Add(2*time.Second)
		later := func(all []runtime.Kept) []runtime.Kept {
			return slices.DeleteFunc(slices.Clone(all), func(k runtime.Kept) bool { return k.Used.Before(next) })
		}
		if len(after) > 0 && after[0].ID <= before[0].ID || !slices.Equal(later(after), later(before)) {
			t.Fatalf("the cache was\n%+v\nand without its oldest part is\n%+v", before, after)
		}
		before = after
	}
}
