package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// withLink measures with a stub forge whose repository is linked. The link polls
// once a day, so that polling cannot make up for a lost delivery.
func (b *bed) withLink(ctx context.Context, pushes int, measure func(*forgeStub) ([]row, error)) ([]row, error) {
	stub, err := startForgeStub(ctx, b.home, pushes)
	if err != nil {
		return nil, err
	}
	defer stub.server.Close()
	slipway := func(args ...string) error {
		cmd := exec.CommandContext(ctx, b.bin, args...)
		cmd.Env, cmd.Stdin = append(b.fleet.env, "SLIPWAY_URL="+b.fleet.URL, "SLIPWAY_TOKEN="+b.fleet.token), strings.NewReader("any-token")
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("slipway %s: %w\n%s", strings.Join(args, " "), err, text)
		}
		return nil
	}
	if err := slipway("forge", "add", "gitea", "--url", stub.server.URL); err != nil {
		return nil, err
	}
	if err := slipway("repo", "link", stub.server.URL+"/"+stubRepo, "--poll", "24h"); err != nil {
		return nil, err
	}
	rows, err := measure(stub)
	return rows, errors.Join(err, slipway("repo", "unlink", stubRepo), slipway("forge", "rm", "gitea"))
}

// webhookStep is the time from sending a webhook until the forge has the final
// status of a workflow with one Docker step, beside running that container.
func webhookStep(ctx context.Context, b *bed) ([]row, error) {
	n := b.times(30, 10)
	return b.withLink(ctx, 2*(n+1), func(stub *forgeStub) (rows []row, _ error) {
		for _, c := range []struct{ name, keys string }{
			{"webhook to status", "on: push\n"},
			{"webhook to status, no checkout", "on: push\ncheckout: false\n"},
		} {
			floor, ours, err := inTurn(ctx, b.span(), n, b.naive, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				p, err := stub.push(ctx, "main", c.keys+workflow(1, b.container()))
				if err != nil {
					return err
				}
				return stub.passed(ctx, p)
			})
			if err != nil {
				return rows, err
			}
			rows = append(rows, row{Name: c.name, Unit: "ms", Floor: floor.p50(), Ours: ours.p50(), P95: ours.at(0.95), N: len(ours)}.atMost(1.5))
		}
		return rows, nil
	})
}

// webhookBurst sends pushes to 500 branches concurrently. A delivery counts as lost
// unless it is accepted and its commit gets a success from one run.
func webhookBurst(ctx context.Context, b *bed) ([]row, error) {
	const n = 500
	return b.withLink(ctx, n, func(stub *forgeStub) ([]row, error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
		defer cancel()
		yaml := "on: push\ncheckout: false\n" + b.processes(1)
		pushes, errs := make([]*push, n), make([]error, n)
		began := time.Now()
		var senders sync.WaitGroup
		for i := range n {
			senders.Go(func() { pushes[i], errs[i] = stub.push(ctx, fmt.Sprintf("branch-%03d", i), yaml) })
		}
		senders.Wait()
		accepted := time.Since(began)
		r := row{Name: "burst of 500 deliveries", Unit: "lost", Goal: "0 lost", N: n}
		var first error
		for i, p := range pushes {
			err := errs[i]
			if err == nil {
				err = stub.passed(ctx, p)
			}
			if err != nil {
				first, r.Ours = cmp.Or(first, err), r.Ours+1
			}
		}
		r.Met = new(r.Ours == 0)
		r.Note = fmt.Sprintf("answered in %s, reported in %s", accepted.Round(time.Millisecond), time.Since(began).Round(100*time.Millisecond))
		if first != nil {
			r.Note += "; " + first.Error()
		}
		return []row{r}, nil
	})
}
