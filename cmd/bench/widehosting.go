package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

func wideRegistry(ctx context.Context, w *wideRound) error {
	repository, err := name.NewRepository(strings.TrimPrefix(w.URL, "http://") + "/default/shop")
	if err != nil {
		return err
	}
	options := []remote.Option{remote.WithContext(ctx), remote.WithAuth(&authn.Basic{Username: "slipway", Password: w.token})}
	push := func(tag string, layerBytes int64) error {
		image, err := random.Image(layerBytes, 2)
		if err != nil {
			return err
		}
		return remote.Write(repository.Tag(tag), image, options...)
	}
	for n := w.previous; n < w.size; n++ {
		err = push(fmt.Sprint("v", n), 1000)
		if err != nil {
			return err
		}
	}
	pull := func(context.Context) error {
		image, err := remote.Image(repository.Tag("new"), options...)
		if err != nil {
			return err
		}
		layers, err := image.Layers()
		for _, layer := range layers {
			body, openErr := layer.Compressed()
			if openErr != nil {
				return openErr
			}
			_, readErr := io.Copy(io.Discard, body)
			err = errors.Join(err, readErr, body.Close())
		}
		return err
	}
	return w.measure(ctx,
		operation{name: "registry: push 8 MiB", repeat: 3, run: func(context.Context) error { return push("new", 4<<20) }},
		operation{name: "registry: pull 8 MiB", repeat: 3, run: pull},
		operation{name: "registry: list tags", linear: true, repeat: 3, run: func(context.Context) error {
			_, err := remote.List(repository, options...)
			return err
		}},
		operation{name: "image ls", linear: true, run: w.cli(w.dir, "image", "ls")},
	)
}

// wideServices has one small service for each unit of size, and measures the delivery of one more.
func wideServices(ctx context.Context, w *wideRound) (err error) {
	deploy := func(service string) func(context.Context) error {
		return func(ctx context.Context) error {
			file := filepath.Join(w.dir, service+".yaml")
			err := os.WriteFile(file, fmt.Appendf(nil, "service: %s\npipeline: [beta, prod]\n"+
				"deploy: { command: [%s, serve, ':8080'], port: 8080, health: { http: /, healthy_after: 0s } }\n", service, loadPath), 0o600)
			if err != nil {
				return err
			}
			return w.cli(w.dir, "deploy", "beta", "-f", file, "--image", w.bed.image, "--wait", "--timeout", "5m")(ctx)
		}
	}
	if w.previous == 0 {
		err = errors.Join(
			w.cli(w.dir, "env", "create", "beta", "--tier", "development")(ctx),
			w.cli(w.dir, "env", "create", "prod", "--tier", "development")(ctx),
		)
	}
	// Services outlive their agent, so each round removes its own.
	remove := func(environment, service string) {
		err = errors.Join(err, w.cli(w.dir, "service", "rm", environment, "--service", service, "--wait", "--yes", "--timeout", "2m")(context.WithoutCancel(ctx)))
	}
	measured := fmt.Sprint("shop", w.size)
	for n := 0; n < w.size && err == nil; n++ {
		service := fmt.Sprintf("s%d-%d", w.size, n)
		defer remove("beta", service)
		err = deploy(service)(ctx)
	}
	if err != nil {
		return err
	}
	defer remove("beta", measured)
	defer remove("prod", measured)
	return w.measure(ctx,
		operation{name: "deploy", run: deploy(measured)},
		operation{name: "promote", run: w.cli(w.dir, "promote", "prod", "--service", measured, "--wait", "--timeout", "5m")},
		w.read("service ls"),
		w.read("service show beta --service", measured),
		w.read("pipeline ls"),
		w.read("promotion ls"),
		w.read("status"),
		w.pageCall("OverviewService/ListAttention", object{}),
		w.pageCall("OverviewService/GetServiceOverview", object{"tenant": "default", "service": measured}),
	)
}
