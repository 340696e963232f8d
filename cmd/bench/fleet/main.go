//go:build linux

// Command fleet measures one cluster at two sizes: three real coordinators, and
// simulated agents that speak the real protocol. `make bench-fleet` runs it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// size is the load of one round.
type size struct {
	Agents  int `json:"agents"`
	Tenants int `json:"tenants"`
	Queued  int `json:"queued_steps"`
}

type options struct {
	binary, profiles, output string
	base                     size
	scales, selected, nomad  string
	slots                    int
	baseBinary               string
	historyRuns              int
	window                   time.Duration
}

const (
	// sizedPhases run once for each of -scales.
	sizedPhases = "idle,submit,restart,steady,saturated,flood,failover"
	allPhases   = sizedPhases + ",usage,history"
)

// wants reports whether any of the phases is selected.
func (o options) wants(phases ...string) bool {
	return slices.ContainsFunc(strings.Split(o.selected, ","), func(p string) bool { return slices.Contains(phases, p) })
}

func main() {
	var o options
	flag.StringVar(&o.binary, "bin", "bin/slipway", "the slipway binary")
	flag.StringVar(&o.baseBinary, "base", "", "an earlier slipway binary; the usage phase compares its Raft log")
	flag.IntVar(&o.historyRuns, "runs", 50_000, "runs of 50 steps in the history phase")
	flag.IntVar(&o.base.Agents, "agents", 200, "agents at scale 1")
	flag.IntVar(&o.base.Tenants, "tenants", 60, "tenants at scale 1")
	flag.IntVar(&o.base.Queued, "queued", 20_000, "queued one-step runs at scale 1")
	flag.StringVar(&o.scales, "scales", "1,10", "multiples of these sizes to run, smallest first")
	flag.StringVar(&o.selected, "phases", allPhases, "what to measure; a phase also runs those that it depends on")
	flag.StringVar(&o.nomad, "nomad", "", "a Nomad binary; the submit phase compares its rate with that of three Nomad servers")
	flag.IntVar(&o.slots, "slots", 8, "concurrent steps of each agent")
	flag.DurationVar(&o.window, "window", 20*time.Second, "length of each timed phase")
	flag.StringVar(&o.profiles, "profiles", "", "directory that receives the coordinators' CPU profiles and logs, and the leader's heap profile")
	flag.StringVar(&o.output, "o", "text", "output format: text or json")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	sizes, err := o.sizes()
	if err != nil {
		return err
	}
	var results []result
	for _, s := range sizes {
		r, err := measure(ctx, o, s)
		if err != nil {
			return fmt.Errorf("with %d agents: %w", s.Agents, err)
		}
		results = append(results, r)
	}
	if o.nomad != "" {
		if results[0].Nomad, err = compareNomad(ctx, o); err != nil {
			return fmt.Errorf("comparing with Nomad: %w", err)
		}
	}
	f := figures{Results: results}
	if o.wants("usage") {
		f.LogBytes, err = measureLogBytes(ctx, o)
		if err != nil {
			return fmt.Errorf("running long steps: %w", err)
		}
	}
	if o.wants("history") {
		f.History, err = measureHistory(ctx, o)
		if err != nil {
			return fmt.Errorf("filling the history: %w", err)
		}
	}
	f.Goals = goals(f)
	if o.output == "json" {
		return json.NewEncoder(os.Stdout).Encode(f)
	}
	report(os.Stdout, f)
	return nil
}

func (o options) sizes() ([]size, error) {
	switch {
	case o.output != "text" && o.output != "json":
		return nil, fmt.Errorf("-o must be text or json, not %q", o.output)
	case o.base.Agents < 1 || o.base.Tenants < 1 || o.slots < 1 || o.window < time.Second:
		return nil, errors.New("-agents, -tenants and -slots must be at least 1, and -window at least 1s")
	case o.base.Queued < 4*o.base.Agents*o.slots:
		return nil, errors.New("-queued must be at least four times the slots of all agents, or the queue runs empty")
	case o.historyRuns < 1 || o.historyRuns%historyParts != 0:
		return nil, fmt.Errorf("-runs must be a positive multiple of %d", historyParts)
	case o.nomad != "" && !o.wants("submit"):
		return nil, errors.New("-nomad needs the phase submit")
	}
	for phase := range strings.SplitSeq(o.selected, ",") {
		if !slices.Contains(strings.Split(allPhases, ","), phase) {
			return nil, fmt.Errorf("-phases must list some of %s; it has %q", allPhases, phase)
		}
	}
	if _, err := exec.LookPath(o.nomad); o.nomad != "" && err != nil {
		return nil, fmt.Errorf("-nomad: %w", err)
	}
	if !o.wants(strings.Split(sizedPhases, ",")...) {
		return nil, nil
	}
	var sizes []size
	for text := range strings.SplitSeq(o.scales, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-scales must list positive integers, such as 1,10; it has %q", text)
		}
		sizes = append(sizes, size{o.base.Agents * n, o.base.Tenants * n, o.base.Queued * n})
	}
	return sizes, nil
}

// await polls until ready returns nil, and returns its last error after five minutes.
func await(ctx context.Context, ready func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		err := ready()
		if err == nil {
			return nil
		}
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return err
		}
	}
}

// whileUnavailable repeats a call with backoff while the cluster is unavailable, as agents and clients do.
func whileUnavailable(ctx context.Context, call func() error) error {
	loop := retry.Loop{
		Backoff: retry.Backoff{Initial: 100 * time.Millisecond, Max: 3 * time.Second, Jitter: 0.5},
		Limit:   5 * time.Minute,
	}
	return loop.Do(ctx, func() error {
		err := call()
		if err != nil && ci.KindOf(err) != ci.Unavailable {
			err = retry.Permanent(err)
		}
		return err
	})
}
