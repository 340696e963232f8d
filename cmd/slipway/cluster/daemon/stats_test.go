package daemon

import (
	"bufio"
	"io"
	"log/slog"
	"os"
	"regexp"
	"syscall"
	"testing"
)

func TestSignalLogsStatistics(t *testing.T) {
	r, w := io.Pipe()
	defer LogStatsOnSignal(t.Context(), slog.New(slog.NewTextHandler(w, nil)))()
	if err := syscall.Kill(os.Getpid(), syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(r).ReadString('\n')
	if !regexp.MustCompile(`live_heap_bytes=[1-9]\d+ goroutines=[1-9]`).MatchString(line) {
		t.Errorf("got %q, %v", line, err)
	}
}
