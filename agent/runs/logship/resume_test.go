package logship

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const restartNotice = "the host was restarted"

// finishAfterReboot does with a log's directory what the supervisor does after a new boot ID.
func finishAfterReboot(t *testing.T, b Bucket, dir string) ci.LogManifest {
	t.Helper()
	l, err := newShipper(t, b).Open("a1", dir, testPath)
	check(t, err)
	l.Rebooted()
	l.Lacks(restartNotice)
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("log", func(ctx contextT) { _ = l.Run(ctx) }) // Finish reports the result
	m, err := l.Finish(t.Context())
	check(t, err)
	check(t, tasks.Stop())
	check(t, l.Close())
	return m
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRebootReplacesNoChunk(t *testing.T) {
	t.Parallel()
	const linesPerChunk = 100
	for name, c := range map[string]struct {
		chunks   int  // that the step uploaded
		onDisk   int  // the chunks that had been written when the disk had the state that it returns to
		finished bool // the log and its status were complete
		lost     bool // the leader has written the status of a lost attempt
	}{
		"a passed step with one chunk":         {chunks: 1, finished: true},
		"a passed step with an index":          {chunks: 4, onDisk: 2, finished: true},
		"a running step without its files":     {chunks: 3},
		"a running step with one chunk":        {chunks: 1, lost: true},
		"a running step with an earlier spool": {chunks: 5, onDisk: 2, lost: true},
		"a disk that lost nothing":             {chunks: 1, onDisk: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b, dir, reverted := objectstoretest.Memory(), t.TempDir(), t.TempDir()
				s := newShipper(t, b)
				l, stop := start(t, s, dir)
				var chunks [][]byte
				for n := range c.chunks {
					write(t, l, n*linesPerChunk, (n+1)*linesPerChunk)
					time.Sleep(2 * chunkAge)
					chunks = append(chunks, get(t, b, testPath.Chunk(n+1)))
					if n+1 == c.onDisk {
						check(t, os.CopyFS(reverted, os.DirFS(dir)))
					}
				}
				var original ci.LogManifest
				if c.finished {
					var err error
					original, err = l.Finish(t.Context())
					check(t, err)
				}
				if c.finished || c.lost {
					check(t, s.PutStatus(t.Context(), testPath, logpath.Status{Log: logpath.NewLogStatus(original)}))
				}
				stop()

				m := finishAfterReboot(t, b, reverted)
				for n, want := range chunks {
					if !bytes.Equal(get(t, b, testPath.Chunk(n+1)), want) {
						t.Errorf("chunk %d was replaced", n+1)
					}
				}
				records := fetch(t, b, m)
				checkLines(t, records, c.chunks*linesPerChunk)
				if c.finished && m != original {
					t.Errorf("the manifest is %+v, and was %+v", m, original)
				}
				if hasMessage(records, restartNotice) == c.finished || m.Truncated == c.finished {
					t.Errorf("the notice of the restart does not fit the manifest %+v", m)
				}
				if again := finishAfterReboot(t, b, reverted); again != m {
					t.Errorf("a second reboot changed the manifest from %+v to %+v", m, again)
				}
			})
		})
	}
}

func TestRestartReplacesWhatTheStepPutThere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, dir := objectstoretest.Memory(), t.TempDir()
		l, stop := start(t, newShipper(t, b), dir)
		write(t, l, 0, 10)
		stop()
		for key, text := range map[string]string{testPath.Chunk(1): "no chunk", testPath.Index(): `{"complete":true}`} {
			_, err := b.Put(t.Context(), key, strings.NewReader(text), -1, objectstore.PutOptions{})
			check(t, err)
		}
		l, stop = start(t, newShipper(t, b), dir)
		defer stop()
		write(t, l, 10, 20)
		m, err := l.Finish(t.Context())
		check(t, err)
		checkLines(t, fetch(t, b, m), 20)
	})
}
