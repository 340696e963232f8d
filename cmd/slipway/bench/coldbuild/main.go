// Command coldbuild runs `make build` and then `make test` with an empty build cache, alternating between HEAD
// and an earlier commit. It prints their times, and the most expensive packages and modules of HEAD's build.
// The build's largest costs are the generated Connect package, which instantiates generics for each RPC, and the
// embedded S3 server, whose unused clients cannot be left out without a fork. Two thirds of `make test` go into
// compiling each package again with its tests, and linking the binaries.
//
// Run it from the repository's root: `make bench-build`.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"time"
)

// release is version 0.5.0.
const release = "be7fe08700897104f158e9918e91150a916f10ab"

func main() {
	base := flag.String("base", release, "`commit` to compare with")
	rounds := flag.Int("rounds", 1, "number of comparisons")
	top := flag.Int("top", 15, "number of packages and modules to list")
	flag.Parse()
	err := run(*base, *rounds, *top)
	if err != nil {
		fmt.Fprintln(os.Stderr, "coldbuild:", err)
		os.Exit(1)
	}
}

func run(base string, rounds, top int) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	fmt.Printf("HEAD against %.8s on %d cores\n", base, runtime.NumCPU())
	for range rounds {
		err := compare(ctx, base, top)
		if err != nil {
			return err
		}
	}
	return nil
}

func compare(ctx context.Context, base string, top int) error {
	dir, err := os.MkdirTemp("", "coldbuild")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	earlier, err := checkOut(ctx, dir+"/base", base)
	if err != nil {
		return err
	}
	head, err := checkOut(ctx, dir+"/head", "HEAD")
	if err != nil {
		return err
	}
	err = compareTarget(ctx, "build", (*checkout).build, head, earlier)
	if err == nil {
		err = report(os.Stdout, head.actions, head.modules, top)
	}
	if err != nil {
		return err
	}
	return compareTarget(ctx, "test", (*checkout).test, head, earlier)
}

func compareTarget(ctx context.Context, name string, target func(*checkout, context.Context) error, head, earlier *checkout) error {
	for _, c := range []*checkout{head, earlier} {
		c.cpu = 0
		c.wall = 0
		err := target(c, ctx)
		if err != nil {
			return err
		}
	}
	fmt.Printf("\nmake %s: %.2fx the CPU time: %.0f CPU s in %s, against %.0f CPU s in %s\n", name, head.cpu.Seconds()/earlier.cpu.Seconds(),
		head.cpu.Seconds(), head.wall.Round(time.Second), earlier.cpu.Seconds(), earlier.wall.Round(time.Second))
	return nil
}
