package daemon

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

func TestBlockedLogDelaysOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reader, blocked := io.Pipe()
		w := &logWriter{out: blocked}
		began := time.Now()
		for n := range 3 {
			fmt.Fprint(w, n)
		}
		if took := time.Since(began); took != logWait {
			t.Errorf("three lines took %s", took)
		}
		got := make([]byte, 3)
		_, err := io.ReadFull(reader, got)
		if err != nil || string(got) != "012" {
			t.Errorf("the log has %q (%v)", got, err)
		}
	})
}

func TestBlockedLogDropsLinesAndSaysSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reader, blocked := io.Pipe()
		log, err := Logger(&cli.Env{Err: blocked}, "info", "text", false)
		if err != nil {
			t.Fatal(err)
		}
		const logged = 2000
		for range logged {
			log.Info(strings.Repeat("x", 1000))
		}
		kept, lines := 0, bufio.NewScanner(reader)
		for lines.Scan() && !strings.Contains(lines.Text(), "dropped") {
			kept++
		}
		if want := fmt.Sprint("lines=", logged-kept); !strings.HasSuffix(lines.Text(), want) {
			t.Errorf("after %d of %d lines, the log has %q", kept, logged, lines.Text())
		}
	})
}
