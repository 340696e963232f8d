package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	defaultSocket = "/var/run/docker.sock"
	// contextTimeout bounds the Docker client, which reads only its own files.
	contextTimeout = 20 * time.Second
)

// UseDockerContext sets DOCKER_HOST to the engine of the Docker client's current context, so that every part of
// this process and its children use the engine that `docker` uses. As in the client, DOCKER_HOST takes precedence.
func UseDockerContext(ctx context.Context) error {
	if os.Getenv("DOCKER_HOST") != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, contextTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", "context", "inspect", "--format", "{{.Endpoints.docker.Host}}").Output()
	exit, failed := errors.AsType[*exec.ExitError](err)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return nil
	case failed:
		return fmt.Errorf("cannot read the current Docker context: %s", cmp.Or(strings.TrimSpace(string(exit.Stderr)), err.Error()))
	case err != nil:
		return fmt.Errorf("cannot read the current Docker context: %w", err)
	}
	host := strings.TrimSpace(string(out))
	if host == "" || host == "unix://"+defaultSocket {
		return nil
	}
	return os.Setenv("DOCKER_HOST", host)
}

// DockerSocket returns the path of the Docker engine's socket.
func DockerSocket() string {
	if path, ok := strings.CutPrefix(os.Getenv("DOCKER_HOST"), "unix://"); ok {
		return path
	}
	return defaultSocket
}

// diagnoseEngine says why the fleet cannot use the engine at host, a DOCKER_HOST, and what to do. It returns nil
// if this user may connect to the engine's socket.
func diagnoseEngine(host string) error {
	socket, local := strings.CutPrefix(cmp.Or(host, "unix://"+defaultSocket), "unix://")
	if !local {
		return fmt.Errorf("the Docker engine at %s is not a local socket, and steps mount directories of this machine; "+
			"select a local engine with `docker context use` or DOCKER_HOST", host)
	}
	err := unix.Access(socket, unix.W_OK)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("permission denied for %s; run `sudo usermod -aG docker $USER`, and log in again", socket)
	case err != nil:
		return fmt.Errorf("there is no Docker engine at %s; install or start one", socket)
	}
	return nil
}
