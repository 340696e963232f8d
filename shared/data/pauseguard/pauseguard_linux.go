// Package pauseguard resumes a paused container if the agent that paused it dies or hangs.
// The guard is a process of the agent's own binary, which waits on a pipe from the agent.
package pauseguard

import (
	"context"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// Verb is the first argument of the guard. The engine's address and the container follow.
	Verb = "guard-pause"
	// Limit is how long the guard waits for a living agent.
	Limit = 15 * time.Second
	// settleTime covers a request to pause that the engine completes after the agent's death.
	settleTime = 2 * time.Second
	// giveUpAfter bounds the wait for an engine that does not answer.
	giveUpAfter = 10 * time.Minute
)

// Start starts the guard of a container that is about to be paused. Call dismiss once the container runs again.
func Start(engine, container string) (dismiss func(), err error) {
	guard := exec.Command("/proc/self/exe", Verb, engine, container)
	guard.Args[0] = "slipway"
	guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if _, err := guard.StdinPipe(); err != nil {
		return nil, err
	}
	if err := guard.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = guard.Process.Kill() // it may have exited
		_ = guard.Wait()         // reports the signal
	}, nil
}

// Serve is the guard. It resumes the container when its standard input ends, or after Limit.
func Serve(ctx context.Context, engine, container string) error {
	if err := syscall.SetNonblock(syscall.Stdin, true); err != nil {
		return err
	}
	agent := os.NewFile(uintptr(syscall.Stdin), "the agent's pipe")
	if err := agent.SetReadDeadline(time.Now().Add(Limit)); err != nil {
		return err
	}
	_, _ = agent.Read(make([]byte, 1)) // the agent writes nothing

	api, err := client.NewClientWithOpts(client.FromEnv, client.WithHost(engine), client.WithAPIVersionNegotiation())
	if err != nil {
		return err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(ctx, giveUpAfter)
	defer cancel()
	began := time.Now()
	for api.ContainerUnpause(ctx, container) != nil {
		c, err := api.ContainerInspect(ctx, container)
		runs := err == nil && !c.State.Paused && time.Since(began) > settleTime
		if runs || errdefs.IsNotFound(err) {
			return nil
		}
		if !retry.Pause(ctx, 200*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return nil
}
