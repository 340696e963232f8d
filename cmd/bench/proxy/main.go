//go:build linux

// Command proxy compares the throughput of the service proxy with that of Caddy
// and nginx in front of the same backend. `make bench-proxy` runs it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
)

const (
	// goal is the least throughput of the proxy, relative to Caddy's.
	goal = 0.9
	// goalAcross is the least throughput across hosts, relative to that of two Caddys with mutual TLS.
	goalAcross = 1.2
)

var bodies = []struct {
	path string
	size int
}{{"/1KiB", 1 << 10}, {"/64KiB", 64 << 10}}

type options struct {
	binary              string
	rounds, connections int
	duration            time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.binary, "bin", "bin/slipway", "the slipway binary")
	flag.IntVar(&o.rounds, "rounds", 5, "measurements of each server")
	flag.IntVar(&o.connections, "connections", 64, "concurrent keep-alive connections")
	flag.DurationVar(&o.duration, "duration", 3*time.Second, "length of one measurement, in whole seconds")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	if o.rounds < 1 || o.connections < 1 || o.duration < time.Second {
		return errors.New("-rounds and -connections must be at least 1, and -duration at least 1s")
	}
	s, err := startServers(ctx, o.binary)
	defer s.stop()
	if err != nil {
		return err
	}
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer out.Flush()
	fmt.Fprintln(out, "BODY\tSERVER\tREQUESTS/S\tOF CADDY\tOF TWO CADDYS")
	var missed error
	for _, body := range bodies {
		rates := map[string][]float64{}
		// Rounds are interleaved, so that other load on the machine affects all servers alike.
		for round := range o.rounds {
			fmt.Fprintf(os.Stderr, "%s: round %d of %d\n", body.path[1:], round+1, o.rounds)
			for _, t := range s.targets {
				rate, err := measure(ctx, o, "http://"+t.address+body.path)
				if err != nil {
					return fmt.Errorf("%s: %w", t.name, err)
				}
				rates[t.name] = append(rates[t.name], rate)
			}
		}
		missed = errors.Join(missed, report(out, body.path[1:], s.targets, rates))
	}
	return missed
}

// report prints the rows of one body size, and returns the goals that they miss.
func report(out io.Writer, body string, targets []target, rates map[string][]float64) (missed error) {
	var chained []float64
	for _, chain := range chains {
		if chained == nil || median(rates[chain.name]) > median(chained) {
			chained = rates[chain.name]
		}
	}
	for _, t := range targets {
		ofOne := medianRatio(rates[t.name], rates[nameCaddy])
		ofTwo := medianRatio(rates[t.name], chained)
		fmt.Fprintf(out, "%s\t%s\t%.0f\t%.2fx\t%.2fx\n", body, t.name, median(rates[t.name]), ofOne, ofTwo)
		if t.name == nameSlipway && ofOne < goal {
			missed = errors.Join(missed, fmt.Errorf("with %s bodies the proxy is below the goal of %.1fx of Caddy", body, goal))
		}
		if t.name == nameAcross && ofTwo < goalAcross {
			missed = errors.Join(missed, fmt.Errorf("with %s bodies two proxies are below the goal of %.1fx of two Caddys", body, goalAcross))
		}
	}
	return missed
}

// medianRatio compares the rates of each round.
func medianRatio(rates, baseline []float64) float64 {
	ratios := slices.Clone(rates)
	for i := range ratios {
		ratios[i] /= baseline[i]
	}
	return median(ratios)
}

var requestRate = regexp.MustCompile(`Requests/sec:\s+([0-9.]+)`)

// measure returns the requests per second that wrk achieves. Any failed request is an error.
func measure(ctx context.Context, o options, url string) (float64, error) {
	out, err := exec.CommandContext(ctx, "wrk", "--threads", "1", "--timeout", "30s", "--connections", strconv.Itoa(o.connections),
		"--duration", strconv.Itoa(int(o.duration.Seconds())), "--header", "Host: "+hostName, url).CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("wrk: %w\n%s", err, out)
	}
	text := string(out)
	match := requestRate.FindStringSubmatch(text)
	if match == nil || strings.Contains(text, "Non-2xx") || strings.Contains(text, "Socket errors") {
		return 0, fmt.Errorf("requests failed:\n%s", text)
	}
	return strconv.ParseFloat(match[1], 64)
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}
