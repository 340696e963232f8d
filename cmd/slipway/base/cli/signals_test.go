package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"testing"
)

// `timeout 900 make demo` ends the demo with one SIGTERM from each of the two: the
// second must not keep it from tidying up. Where it does, this program ends here.
func TestOneSignalFromTwo(t *testing.T) {
	// One that arrived only after stop would end the tests.
	seen := make(chan os.Signal, 1)
	signal.Notify(seen, syscall.SIGTERM)
	defer signal.Stop(seen)
	ctx, stop := OnSignals()
	defer stop()
	for range 3 {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		<-seen
		<-ctx.Done()
	}
	if !Terminated(ctx) {
		t.Errorf("ended by %v", context.Cause(ctx))
	}
}
