package engines

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/builds/layerguard"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// With the containerd image store, the init starts containerd itself, so that dockerd reaches it through package layerguard.
const (
	containerdSocket = "/run/containerd/containerd.sock"
	guardedSocket    = "/run/containerd/guarded.sock"
	// containerdConfig has the settings that dockerd gives to a containerd of its own.
	containerdConfig = `version = 2
root = "` + dataDir + `/containerd/daemon"
disabled_plugins = ["io.containerd.grpc.v1.cri"]
`
)

// startContainerd returns its process ID. The engine's end kills it, as it does any process but dockerd.
func startContainerd(tasks *lifecycle.Tasks, env []string) (pid int, err error) {
	const configFile = "/run/containerd/config.toml"
	err = os.WriteFile(configFile, []byte(containerdConfig), 0o600)
	if err != nil {
		return 0, err
	}
	cmd := exec.Command("/bin/sh", "-c", "exec containerd --log-level warn --config "+configFile)
	cmd.Env = env
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	err = cmd.Start()
	if err != nil {
		return 0, err
	}
	listener, err := net.Listen("unix", guardedSocket)
	if err != nil {
		return 0, err
	}
	tasks.Go("layer guard", func(ctx context.Context) {
		defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
		defer listener.Close() // dockerd then reports that containerd does not answer
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			tasks.Go("layer guard's connection", func(ctx context.Context) { guard(ctx, conn) })
		}
	})
	return cmd.Process.Pid, nil
}

// guard waits for a containerd that is still starting, because dockerd would try again only after a second.
func guard(ctx context.Context, conn net.Conn) {
	for {
		probe, err := net.Dial("unix", containerdSocket)
		if err == nil {
			_ = probe.Close()
		}
		starting := errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED)
		if !starting || !retry.Pause(ctx, 5*time.Millisecond) {
			break
		}
	}
	err := layerguard.Relay(ctx, conn, containerdSocket)
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "closed a connection to containerd:", err)
	}
}
