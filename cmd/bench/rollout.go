package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"time"
)

const rolloutReplicas = 4

// rollout is the time of `slipway deploy --wait` for a rolling update, one instance at a time.
// Its floor starts as many containers in series, and waits for healthy_after after each.
// A second floor starts them on a user-defined network, as isolation requires for a service. The difference is the engine's own cost.
func rollout(ctx context.Context, b *bed) (rows []row, err error) {
	slipway := func(ctx context.Context, input string, args ...string) error {
		cmd := exec.CommandContext(ctx, b.bin, args...)
		cmd.Env, cmd.Dir, cmd.Stdin = append(b.fleet.env, "SLIPWAY_URL="+b.fleet.URL, "SLIPWAY_TOKEN="+b.fleet.token), b.home, strings.NewReader(input)
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("slipway %s: %w\n%s", strings.Join(args, " "), err, text)
		}
		return nil
	}
	if err := slipway(ctx, "", "env", "create", "rollout", "--tier", "development"); err != nil {
		return nil, err
	}
	defer func() {
		ctx := context.WithoutCancel(ctx)
		err = errors.Join(err, slipway(ctx, "", "service", "rm", "rollout", "--service", "rollout", "--wait", "--yes", "--timeout", "1m"), slipway(ctx, "", "env", "rm", "rollout", "--yes"))
	}()
	var network struct{ ID string }
	if err := b.engine.call(ctx, http.MethodPost, "/networks/create", object{"Name": "slipway-bench-" + rand.Text()}, &network); err != nil {
		return nil, err
	}
	defer func() {
		err = errors.Join(err, b.engine.call(context.WithoutCancel(ctx), http.MethodDelete, "/networks/"+network.ID, nil, nil))
	}()
	for _, wait := range []time.Duration{2 * time.Second, 0} { // the default, and none
		file := fmt.Sprintf("service: rollout\ndeploy: { command: [%s, serve, ':8080'], port: 8080, replicas: %d, health: { http: /, healthy_after: %s } }\n",
			loadPath, rolloutReplicas, wait)
		deploy := func() error { return slipway(ctx, file, "deploy", "rollout", "-f", "-", "--image", b.image, "--wait") }
		if err := deploy(); err != nil { // so that each measured rollout replaces instances
			return rows, err
		}
		var floor, isolated, ours times
		for range b.times(5, 1) {
			starts, err := b.engine.startServers(ctx, b.image, "bridge", rolloutReplicas)
			if err != nil {
				return rows, err
			}
			if wait == 0 {
				took, err := b.engine.startServers(ctx, b.image, network.ID, rolloutReplicas)
				if err != nil {
					return rows, err
				}
				isolated = append(isolated, took)
			}
			began := time.Now()
			if err := deploy(); err != nil {
				return rows, err
			}
			floor, ours = append(floor, starts+rolloutReplicas*wait), append(ours, time.Since(began))
			// Scaling to the same number waits for the last old instance to stop, which would slow the floor.
			if err := slipway(ctx, "", "service", "scale", "rollout", "default", "--service", "rollout", "--wait"); err != nil {
				return rows, err
			}
		}
		name := fmt.Sprintf("rollout of %d, healthy_after %s", rolloutReplicas, wait)
		rows = append(rows, row{Name: name, Unit: "ms", Floor: floor.p50(), Ours: ours.p50(), N: len(ours)}.atMost(1.3))
		if wait == 0 {
			rows = append(rows, row{Name: "the same, floor on a user-defined network", Unit: "ms", Floor: isolated.p50(), Ours: ours.p50(), N: len(ours)}.withRatio())
		}
	}
	return rows, nil
}

// startServers returns how long it takes to start n containers in series on a network,
// each until it accepts connections. Their removal is not timed.
func (e *engine) startServers(ctx context.Context, image, network string, n int) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var containers []string
	defer func() {
		for _, at := range containers {
			err = errors.Join(err, e.remove(ctx, at))
		}
	}()
	began, retry := time.Now(), time.NewTicker(2*time.Millisecond)
	defer retry.Stop()
	for range n {
		var c struct {
			ID              string
			NetworkSettings struct {
				Networks map[string]struct{ IPAddress string }
			}
		}
		spec := object{"Image": image, "Cmd": []string{loadPath, "serve", ":8080"}, "HostConfig": object{"NetworkMode": network}}
		if err := e.call(ctx, http.MethodPost, "/containers/create", spec, &c); err != nil {
			return 0, err
		}
		at := "/containers/" + c.ID
		containers = append(containers, at)
		if err := errors.Join(e.call(ctx, http.MethodPost, at+"/start", nil, nil), e.call(ctx, http.MethodGet, at+"/json", nil, &c)); err != nil {
			return 0, err
		}
		var ip string
		for _, endpoint := range c.NetworkSettings.Networks {
			ip = cmp.Or(ip, endpoint.IPAddress)
		}
		if ip == "" {
			return 0, fmt.Errorf("the container has no address on the network %s", network)
		}
		for ; ; <-retry.C {
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(ip, "8080"))
			if err == nil {
				_ = conn.Close() // nothing was written
				break
			}
			if ctx.Err() != nil {
				return 0, fmt.Errorf("the container does not listen: %w", err)
			}
		}
	}
	return time.Since(began), nil
}
