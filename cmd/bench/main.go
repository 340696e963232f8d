// Command bench measures a whole fleet of one machine beside what it stands
// on, in one run and in turn, since on a shared machine only ratios of one run
// mean anything. It drives the real binary in a process of its own.
//
//	bench -bin bin/slipway [-wide] [-quick] [-run REGEX] [-o table|json]
//
// Every figure has a file of its own; figures.go lists them. With -wide, it measures everyday operations at two sizes; see wide.go.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := bench(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

// options are the flags.
type options struct {
	bin    string
	run    *regexp.Regexp
	quick  bool
	wide   bool
	output string
	keep   bool
	pprof  string
}

func parse(args []string) (options, error) {
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	var o options
	var run string
	f.StringVar(&o.bin, "bin", "bin/slipway", "the `slipway` to measure")
	f.StringVar(&run, "run", "", "only figures whose name matches this `regex`")
	f.BoolVar(&o.quick, "quick", false, "fewer repetitions: about a minute in all")
	f.BoolVar(&o.wide, "wide", false, "measure everyday operations at a usual size and at ten times that; -run selects groups")
	f.StringVar(&o.output, "o", "table", "table or json")
	f.StringVar(&o.pprof, "pprof", "", "have the fleet serve Go's profiler at this `address`")
	f.BoolVar(&o.keep, "keep", false, "keep the fleet's folder, with its log")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if o.output != "table" && o.output != "json" {
		return o, fmt.Errorf("cannot print as %q: -o takes table, json", o.output)
	}
	var err error
	if o.run, err = regexp.Compile(run); err != nil {
		return o, fmt.Errorf("cannot use -run: %w", err)
	}
	o.bin, err = filepath.Abs(o.bin)
	return o, err
}

func bench(ctx context.Context, args []string) error {
	o, err := parse(args)
	if err != nil {
		return err
	}
	if _, err := os.Stat(o.bin); err != nil {
		return fmt.Errorf("cannot find the binary to measure: %w; build it with `make build`", err)
	}
	b, err := newBed(ctx, o)
	if err != nil {
		return err
	}
	defer b.close()
	if o.wide {
		return benchWide(ctx, b)
	}
	r := &report{out: os.Stdout, json: o.output == "json"}
	r.begin(b)
	for _, f := range figures {
		if !o.run.MatchString(f.name) {
			continue
		}
		if f.docker && b.engine == nil {
			r.add(row{Name: f.name, Note: "no Docker engine answers here: " + b.noEngine.Error()})
			continue
		}
		if err := settle(ctx); err != nil {
			return err
		}
		rows, err := f.measure(ctx, b)
		for _, row := range rows {
			r.add(row)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("stopped: %w", context.Cause(ctx))
		}
		if err != nil {
			return fmt.Errorf("cannot measure %s: %w", f.name, err)
		}
	}
	return r.end()
}
