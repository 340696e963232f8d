package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/id"
)

// warm runs a workflow twice for each of n keys, and calls the first time the
// floor: it is the cold one.
func (b *bed) warm(ctx context.Context, n int, workflow func(key string) string) (cold, again times, err error) {
	limit := b.span()
	for range n {
		if len(again) > 0 && limit.over() {
			break
		}
		yaml := workflow(id.New())
		for _, t := range []*times{&cold, &again} {
			began := time.Now()
			if _, err := b.fleet.pass(ctx, yaml, nil); err != nil {
				return nil, nil, err
			}
			*t = append(*t, time.Since(began))
		}
	}
	return cold, again, nil
}

// dockerBuild is the same image built in two runs, each in a container of its
// own, by the host's engine: the second finds the layers of the first.
func dockerBuild(ctx context.Context, b *bed) (rows []row, err error) {
	tag := b.image + "-built"
	defer func() {
		err = errors.Join(err, b.engine.removeImage(context.WithoutCancel(ctx), tag))
	}()
	cold, again, err := b.warm(ctx, b.times(3, 1), func(key string) string {
		return fmt.Sprintf("name: bench\nsteps:\n  - {id: s0, image: %q, pull: never, docker: raw, command: [%s, build, /var/run/docker.sock, %q, %q]}\n",
			b.image, loadPath, tag, key)
	})
	if err != nil {
		return nil, err
	}
	r := row{Name: "identical docker build, again", Unit: "ms", Floor: cold.p50(), Ours: again.p50(), N: len(again), Note: "floor: cold, with 2 s of work in a layer"}
	return []row{r.withRatio()}, nil
}

// cacheVolume is a step whose two seconds of work a cache volume saves.
func cacheVolume(ctx context.Context, b *bed) ([]row, error) {
	cold, again, err := b.warm(ctx, b.times(3, 1), func(key string) string {
		return fmt.Sprintf("name: bench\nsteps:\n  - id: s0\n    executor: process\n    cache: [{path: kept, key: %q}]\n    command: [%s, once, kept/done, 2s]\n", key, b.load)
	})
	if err != nil {
		return nil, err
	}
	r := row{Name: "cache volume, warm", Unit: "ms", Floor: cold.p50(), Ours: again.p50(), N: len(again), Note: "floor: cold, with 2 s of work"}
	return []row{r.withRatio()}, nil
}
