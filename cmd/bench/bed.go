package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
)

// bed is all that figures are measured with: the fleet, the engine, an image
// and a program for steps.
type bed struct {
	options
	home     string
	load     string // the program of ./load on this host
	word     string // that of ./word
	image    string // the image that has it
	engine   *engine
	noEngine error // why there is none
	fleet    *fleet
}

func newBed(ctx context.Context, o options) (*bed, error) {
	b := &bed{options: o}
	var err error
	if b.home, err = os.MkdirTemp("", "slipway-bench-"); err != nil {
		return nil, err
	}
	if err = errors.Join(os.Chmod(b.home, 0o755), b.fill(ctx)); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *bed) fill(ctx context.Context) error {
	if err := b.install(); err != nil {
		return err
	}
	b.load, b.word = filepath.Join(b.home, "load"), filepath.Join(b.home, "word")
	const here = "github.com/slipway-ci/slipway/cmd/bench/"
	build := exec.CommandContext(ctx, "go", "build", "-ldflags", "-s -w", "-o", b.home, here+"load", here+"word")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot build what the steps run (run the bench within the repository): %w\n%s", err, text)
	}
	if b.engine, b.noEngine = openEngine(ctx, os.Getenv("DOCKER_HOST")); b.noEngine != nil {
		b.engine = nil
	} else {
		b.image = fmt.Sprintf("slipway-bench:%d", os.Getpid())
		if err := b.engine.importImage(ctx, b.image, b.load); err != nil {
			return fmt.Errorf("cannot make the image of the steps: %w", err)
		}
	}
	if b.wide { // it needs a fleet whose requests it can count
		return nil
	}
	var err error
	b.fleet, err = startFleet(ctx, b)
	return err
}

// install copies the program to measure in small pieces, as a package manager does: of one
// that was written in large ones, as by a linker, the kernel maps up to 30 MB more into each
// process, used or not.
func (b *bed) install() error {
	from, err := os.Open(b.bin)
	if err != nil {
		return fmt.Errorf("cannot read the binary to measure: %w", err)
	}
	defer from.Close()
	b.bin = filepath.Join(b.home, "slipway")
	to, err := os.OpenFile(b.bin, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, struct{ io.Reader }{from}) // the kernel's own way would take large pieces
	return errors.Join(err, to.Close())
}

// close leaves nothing behind, also when the bench is being stopped.
func (b *bed) close() {
	var errs []error
	if b.fleet != nil {
		errs = append(errs, b.fleet.stop())
	}
	if b.image != "" {
		errs = append(errs, b.engine.removeImage(context.Background(), b.image))
	}
	if b.keep {
		fmt.Fprintln(os.Stderr, "kept:", b.home)
	} else {
		errs = append(errs, os.RemoveAll(b.home))
	}
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, "bench: cannot clean up:", err)
	}
}

// times picks how often something is repeated.
func (b *bed) times(full, quick int) int {
	if b.quick {
		return quick
	}
	return full
}
