package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// followEvery is the pause between two lines of the step that is followed: none
// of the paces within the fleet divides it.
const followEvery = "73ms"

func followProcess(ctx context.Context, b *bed) ([]row, error) {
	n := b.times(100, 30)
	return b.follow(ctx, "process", n, b.processes(1, "clock", quoted(n), followEvery))
}

func followDocker(ctx context.Context, b *bed) ([]row, error) {
	n := b.times(100, 30)
	return b.follow(ctx, "docker", n, workflow(1, b.container("clock", quoted(n), followEvery)))
}

// follow is the way of a line from the step that prints it to the terminal of
// one who follows with `slipway logs -f`.
func (b *bed) follow(ctx context.Context, kind string, n int, yaml string) ([]row, error) {
	run, err := b.fleet.submit(ctx, yaml)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, b.bin, "logs", "-f", run.GetId()+"/s0")
	cmd.Env = append(b.fleet.env, "SLIPWAY_URL="+b.fleet.URL, "SLIPWAY_TOKEN="+b.fleet.token)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	var late times
	sc := bufio.NewScanner(out)
	for sc.Scan() {
		seen := time.Now()
		// The fleet's own words in a log are no numbers.
		if ns, err := strconv.ParseInt(strings.TrimSpace(sc.Text()), 10, 64); err == nil {
			late = append(late, seen.Sub(time.Unix(0, ns)))
		}
	}
	if err := errors.Join(sc.Err(), cmd.Wait()); err != nil {
		return nil, err
	}
	if _, err := b.fleet.await(ctx, run, nil); err != nil {
		return nil, err
	}
	if len(late) != n {
		return nil, fmt.Errorf("%d lines were printed, and %d were seen", n, len(late))
	}
	return []row{{Name: "line of a " + kind + " step to logs -f", Unit: "ms", Ours: late.p50(), P95: late.at(0.95), N: n}}, nil
}

// quoted is a number as an argument in a workflow file.
func quoted(n int) string { return strconv.Quote(strconv.Itoa(n)) }
