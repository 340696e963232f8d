package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// dockerSocket is what a `docker run` asks of the engine, through the Docker socket of a step
// and beside that directly.
func dockerSocket(ctx context.Context, b *bed) (rows []row, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	pipe := filepath.Join(b.home, "socket")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		return nil, fmt.Errorf("cannot make a pipe: %w", err)
	}
	// Who waits for the other end of the pipe does not wait for one that never comes.
	defer context.AfterFunc(ctx, func() {
		if f, err := os.OpenFile(pipe, os.O_RDWR, 0); err == nil {
			_ = f.Close()
		}
	})()
	// The step says where its socket is, and ends once somebody has written to the pipe.
	run, err := b.fleet.submit(ctx, workflow(1, fmt.Sprintf(`executor: process, docker: host, timeout: 5m, run: 'echo "$DOCKER_HOST" > %[1]s; cat %[1]s'`, pipe)))
	if err != nil {
		return nil, err
	}
	host, err := os.ReadFile(pipe)
	if err != nil {
		return nil, err
	}
	if strings.TrimSpace(string(host)) == "" {
		return nil, errors.New("the step has no Docker socket")
	}
	defer func() {
		_, ended := b.fleet.await(ctx, run, nil)
		err = errors.Join(err, ended)
	}()
	defer func() { err = errors.Join(err, os.WriteFile(pipe, nil, 0)) }()
	through, err := openEngine(ctx, strings.TrimSpace(string(host)))
	if err != nil {
		return nil, err
	}
	requests := func(e *engine) func(ctx context.Context) error {
		return func(ctx context.Context) error {
			at, err := e.create(ctx, b.image)
			if err != nil {
				return err
			}
			for range 5 { // ping, attach, wait, start and inspect of a `docker run` pass as they are
				err = errors.Join(err, e.call(ctx, http.MethodGet, "/_ping", nil, io.Discard))
			}
			return errors.Join(err, e.remove(ctx, at))
		}
	}
	floor, ours, err := inTurn(ctx, b.span(), b.times(200, 30), requests(b.engine), requests(through))
	if err != nil {
		return nil, err
	}
	r := row{
		Name: "docker run through a step's socket", Unit: "ms", Floor: floor.p50(), Ours: ours.p50(), P95: ours.at(0.95), N: len(floor),
		Note: "its requests, without the life of the container, which varies by more than they cost",
	}
	return []row{r}, nil
}
