package daemon

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"runtime/metrics"
	"syscall"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// LogStatsOnSignal logs the live heap and the number of goroutines on each SIGUSR1,
// until stop is called. Unlike the resident size, they show a leak early.
func LogStatsOnSignal(ctx context.Context, log *slog.Logger) (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	tasks := lifecycle.NewTasks(ctx)
	tasks.Go("statistics", func(ctx context.Context) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-signals:
				log.Info("runtime statistics", "live_heap_bytes", liveHeap(), "goroutines", runtime.NumGoroutine())
			}
		}
	})
	return func() {
		signal.Stop(signals)
		_ = tasks.Stop() // the task returns no error
	}
}

func liveHeap() uint64 {
	// The buffers in a sync.Pool survive one collection.
	runtime.GC()
	runtime.GC()
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
