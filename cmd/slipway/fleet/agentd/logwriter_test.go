package agentd

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"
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
