// Package testkit has the helpers that all tests share: waiting for a condition, and the seed of a run.
// Package shared/base/needs declares what a test requires of the machine.
package testkit

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"
)

// Timeout ends a wait that fails. No passing test should come near it, even on a slow machine.
const Timeout = 2 * time.Minute

// Eventually waits until ok returns true. After Timeout, it fails the test and prints the details.
func Eventually(t testing.TB, what string, ok func() bool, details ...func() any) {
	t.Helper()
	Within(t, Timeout, what, ok, details...)
}

// Within is like Eventually, for a test in which a later success would be wrong.
// Only a check that began after the deadline fails the test, so that one slow check cannot.
func Within(t testing.TB, timeout time.Duration, what string, ok func() bool, details ...func() any) {
	t.Helper()
	started := time.Now()
	for {
		checked := time.Now()
		if ok() {
			return
		}
		waited := checked.Sub(started)
		if waited > timeout {
			break
		}
		// The pause grows with the cost of a check and the length of the wait, to leave the CPU to the awaited work.
		pause := max(5*time.Millisecond, 3*time.Since(checked), min(waited/10, 200*time.Millisecond))
		time.Sleep(min(pause, time.Second))
	}
	for _, detail := range details {
		what += fmt.Sprintf("\n%+v", detail())
	}
	t.Fatalf("timed out after %s waiting for: %s", timeout, what)
}

// Seed returns and logs the seed for a randomized test. CI derives it from the commit. Without SLIPWAY_SEED, it is 1.
func Seed(t testing.TB) uint64 {
	t.Helper()
	text := os.Getenv("SLIPWAY_SEED")
	if text == "" {
		text = "1"
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("SLIPWAY_SEED: %v", err)
	}
	t.Logf("SLIPWAY_SEED=%d", seed)
	return seed
}

// Integration skips a test that needs Docker or takes seconds, unless `make integration` runs it.
// The call must be the test's first statement.
func Integration(t testing.TB) {
	t.Helper()
	if os.Getenv("SLIPWAY_INTEGRATION") != "1" {
		t.Skip("an integration test: run `make integration`, or set SLIPWAY_INTEGRATION=1")
	}
}

// Full reports whether a test that has a short form in CI should run in full, as in `make release-check`.
func Full() bool { return os.Getenv("SLIPWAY_CHAOS") == "1" }
