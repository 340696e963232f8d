// Package hostprobe finds out whether this host can start steps: on request with a Checker, and
// continuously with a DiskWatch and the operator's Command.
package hostprobe

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const (
	// checkTimeout bounds a check. Coordinators wait 45 s for its answer.
	checkTimeout = 40 * time.Second
	// maxCause bounds a cause, in bytes. Every heartbeat repeats it.
	maxCause = 400
)

// Probe tests one thing that the preparation of a step needs.
type Probe struct {
	Subject string // such as "the Docker engine"
	Run     func(ctx context.Context) error
}

// Checker runs probes. Its zero value is ready, and it is safe for concurrent use.
type Checker struct {
	mu sync.Mutex
	// stuck counts, by subject, the probes that have outlived their check. A system call on a hung
	// disk cannot be canceled and holds a thread, so such a probe is not started again.
	stuck map[string]int
}

// Check runs the probes concurrently, and returns the first failure in their order as one line.
// It returns within checkTimeout, even if a probe ignores its context.
func (c *Checker) Check(ctx context.Context, probes []Probe) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	failures := make([]error, len(probes))
	var running sync.WaitGroup
	for i, p := range probes {
		running.Go(func() { failures[i] = c.run(ctx, p) })
	}
	running.Wait()
	for i, err := range failures {
		if err != nil {
			return fmt.Errorf("%s: %s", probes[i].Subject, Line(err.Error()))
		}
	}
	return nil
}

func (c *Checker) run(ctx context.Context, p Probe) error {
	silence := fmt.Errorf("no response within %s", checkTimeout)
	if c.addStuck(p.Subject, 0) > 0 {
		return silence
	}
	var err error
	done := make(chan struct{})
	lifecycle.Detach(func() {
		defer close(done)
		err = p.Run(ctx)
	})
	select {
	case <-done:
		if err != nil && ctx.Err() != nil {
			return silence
		}
		return err
	case <-ctx.Done():
	}
	c.addStuck(p.Subject, 1)
	lifecycle.Detach(func() {
		<-done
		c.addStuck(p.Subject, -1)
	})
	return silence
}

// addStuck changes the count of a subject's stuck probes, and returns it.
func (c *Checker) addStuck(subject string, n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stuck == nil {
		c.stuck = map[string]int{}
	}
	n += c.stuck[subject]
	c.stuck[subject] = n
	if n == 0 {
		delete(c.stuck, subject)
	}
	return n
}

// Line turns a cause into one short line of valid UTF-8, without control characters.
func Line(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || r == 0x7f })
	text = strings.Join(words, " ")
	return strings.ToValidUTF8(text[:min(len(text), maxCause)], "")
}
