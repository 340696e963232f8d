package stepinit

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestMain(m *testing.M) {
	MaybeMain()
	needs.NoLeaks(m)
}

// readAll reads a spool to its end.
func readAll(t *testing.T, dir string, off int64) (out []Entry, text string) {
	t.Helper()
	r, f, err := OpenLog(dir, off)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b strings.Builder
	for {
		e, err := r.Next()
		if errors.Is(err, io.EOF) {
			return out, b.String()
		}
		if err != nil {
			t.Fatal(err)
		}
		b.Write(e.Data)
		if !e.Partial {
			b.WriteByte('\n')
		}
		e.Data = bytes.Clone(e.Data)
		out = append(out, e)
	}
}

func TestPump(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", MaxRecord)
	for _, in := range []string{
		"", "\n", "\n\n", "a", "a\n", "a\nb", long, long + "\n", long + "y\n", long + long + "\n" + long + "z",
		strings.Repeat("line\n", 50_000), strings.Repeat("\n", readSize*2), strings.Repeat("ä€", 100_000),
	} {
		for name, wrap := range map[string]func(io.Reader) io.Reader{
			"whole": func(r io.Reader) io.Reader { return r },
			"half":  iotest.HalfReader, "data and error": iotest.DataErrReader,
		} {
			s, err := newSpool(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			pump(wrap(strings.NewReader(in)), 0, s)
			entries, got := readAll(t, s.dir, 0)
			if got != in {
				t.Errorf("%s: %d bytes become %d, or others", name, len(in), len(got))
			}
			for _, e := range entries {
				if len(e.Data) > MaxRecord {
					t.Errorf("a record of %d bytes", len(e.Data))
				}
			}
			if err := s.close(); s.total != 0 || err != nil {
				t.Errorf("close: %d lost, %v", s.total, err)
			}
		}
	}
}

// A 200 MB line costs no more memory than a short one.
func TestPumpIsFlat(t *testing.T) {
	// Not parallel: allocations are counted for the entire process.
	s, err := newSpool(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.close() }()
	s.keep, s.step = 8<<20, 1<<20
	if allocated := testing.Benchmark(func(b *testing.B) {
		b.ReportAllocs()
		for range b.N {
			pump(io.LimitReader(zeros{}, 200<<20), 0, s)
		}
	}).AllocedBytesPerOp(); allocated > 4<<20 {
		t.Errorf("%d bytes for a line of 200 MB", allocated)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestCut(t *testing.T) {
	t.Parallel()
	s, err := newSpool(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	s.keep, s.step = 4<<20, 1<<20
	pump(strings.NewReader(strings.Repeat("early\n", 1000)), 0, s)
	r, f, err := OpenLog(s.dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if e, err := r.Next(); err != nil || string(e.Data) != "early" {
		t.Fatalf("%q, %v", e.Data, err)
	}
	pump(strings.NewReader(strings.Repeat(strings.Repeat("l", 99)+"\n", 100_000)+"end\n"), flagStderr, s)
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	var st unix.Stat_t
	if err := unix.Stat(LogPath(s.dir), &st); err != nil || st.Blocks*512 > 7<<20 {
		t.Errorf("%d bytes on the disk, %v", st.Blocks*512, err)
	}
	notes, last := 0, ""
	for {
		e, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if last = string(e.Data); strings.HasPrefix(last, "slipway: about ") {
			notes++
		}
	}
	if notes != 1 || last != "end" {
		t.Errorf("%d notes, and the last record is %q", notes, last)
	}
}

func TestTornRecord(t *testing.T) {
	t.Parallel()
	s, err := newSpool(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	pump(strings.NewReader("one\ntwo\n"), 0, s)
	if err := s.f.Truncate(s.off - 1); err != nil {
		t.Fatal(err)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	r, f, err := OpenLog(s.dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if e, err := r.Next(); err != nil || string(e.Data) != "one" {
		t.Errorf("%q, %v", e.Data, err)
	}
	if _, err := r.Next(); !errors.Is(err, io.EOF) || !r.Torn() {
		t.Errorf("a torn record: %v, torn %t", err, r.Torn())
	}
	if _, f2, err := OpenLog(s.dir, 5); err == nil {
		defer f2.Close()
	}
}

// step creates a step directory for an init.
func step(t *testing.T, argv ...string) string {
	t.Helper()
	dir := t.TempDir()
	if err := WriteSpec(dir, Spec{Argv: argv, Env: []string{"PATH=" + os.Getenv("PATH")}, Dir: dir}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// launch starts an init, by default the test binary.
func launch(t *testing.T, argv ...string) *Init {
	t.Helper()
	if len(argv) == 0 {
		argv = []string{"/proc/self/exe"}
	}
	i, err := Launch(argv, filepath.Join(t.TempDir(), "said"))
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// spawn runs the step in dir by an init of its own.
func spawn(t *testing.T, dir string) {
	t.Helper()
	i := launch(t)
	t.Cleanup(func() {
		// A failed test may have left the step running.
		_ = Stop(context.Background(), dir, Order{Signal: int(unix.SIGKILL)})
		_ = i.End()
	})
	if _, err := i.Run(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
}

func finish(t *testing.T, dir string) Exit {
	t.Helper()
	w, err := OpenWatch(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if gone, err := w.Gone(t.Context(), time.Minute); !gone || err != nil {
		t.Fatalf("gone %t, %v", gone, err)
	}
	e, ok, err := ReadExit(dir)
	if err != nil || !ok {
		t.Fatalf("exit record: %t, %v", ok, err)
	}
	return e
}

// The command starts as after a login: no caught or ignored signals, no extra descriptors, its own
// session, and none of the init's settings.
func TestWhatTheCommandInherits(t *testing.T) {
	t.Parallel()
	dir := step(t, "/bin/sh", "-c", `grep -E 'Sig(Blk|Ign)' /proc/self/status; ls /proc/self/fd | wc -l; env | grep -c SLIPWAY; yes | head -1`)
	spawn(t, dir)
	if e := finish(t, dir); e.Code != 0 {
		t.Errorf("exit %+v", e)
	}
	_, got := readAll(t, dir, 0)
	// Signals 32 and 33 are ignored in a program that glibc has spawned, as under make. Go cannot
	// catch them, and they do not affect the command.
	got = regexp.MustCompile(`(?m)^(SigIgn:\t0000000)[01][08](0{7})$`).ReplaceAllString(got, "${1}00$2")
	// ls has the three standard descriptors, and one for the directory that it reads.
	want := "SigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\n4\n0\ny\n"
	if got != want {
		t.Errorf("the command sees\n%s, want\n%s", got, want)
	}
}

// The exit record has the usage of the entire tree, including orphans.
func TestRecordOfUse(t *testing.T) {
	t.Parallel()
	// Avoid /tmp, which may be a tmpfs, whose writes the kernel does not count.
	disk, err := os.MkdirTemp(".", "disk-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(disk) })
	if disk, err = filepath.Abs(disk); err != nil {
		t.Fatal(err)
	}
	// The CPU time is used by a daemon, which outlives its parent.
	burn := `i=0; while [ $i -lt 200000 ]; do i=$((i+1)); done; dd if=/dev/zero of="` + disk + `/f" bs=1M count=8 conv=fsync 2>/dev/null; touch done`
	dir := step(t, "/bin/sh", "-c", `setsid sh -c '`+burn+`' & while [ ! -e done ]; do sleep 0.05; done`)
	spawn(t, dir)
	e := finish(t, dir)
	if e.Code != 0 || e.CPU < 5*time.Millisecond || e.CPU > time.Minute || e.MaxRSS < 100<<10 || e.MaxRSS > 1<<30 {
		t.Errorf("exit %+v", e)
	}
	// File systems may write more or less than they are given.
	if e.WriteBytes < 4<<20 || e.WriteBytes > 64<<20 {
		t.Errorf("%d bytes written to %s, want about 8 MiB", e.WriteBytes, disk)
	}
	t.Logf("cpu %s, rss %d KiB, read %d, written %d bytes", e.CPU, e.MaxRSS>>10, e.ReadBytes, e.WriteBytes)
}

// An init ends with its step, so the next step never has a parent that has seen its secrets.
func TestOneStepPerInit(t *testing.T) {
	t.Parallel()
	i := launch(t)
	dir := step(t, "/bin/sh", "-c", "exit 3")
	if mine, err := i.Run(t.Context(), dir); err != nil || !mine {
		t.Fatal(mine, err)
	}
	if e := finish(t, dir); e.Code != 3 {
		t.Errorf("exit %+v", e)
	}
	if _, err := i.Run(t.Context(), step(t, "/bin/true")); !errors.Is(err, ErrNoInit) {
		t.Errorf("a second step: %v", err)
	}
	if err := i.End(); err != nil {
		t.Error(err)
	}
}

func TestSecondInitLeaves(t *testing.T) {
	t.Parallel()
	dir := step(t, "/bin/sh", "-c", "echo ran")
	for range 3 {
		spawn(t, dir)
	}
	finish(t, dir)
	if _, got := readAll(t, dir, 0); got != "ran\n" {
		t.Errorf("output %q", got)
	}
}

// Killing an init kills its command, and Sweep kills the remaining processes.
func TestKilledInit(t *testing.T) {
	t.Parallel()
	dir := step(t, "/bin/sh", "-c", "sleep 600 & echo up; sleep 600")
	spawn(t, dir)
	id, ok, err := ReadIdentity(dir)
	if err != nil || !ok || id.Main == 0 {
		t.Fatalf("identity %+v, %t, %v", id, ok, err)
	}
	if err := unix.Kill(id.Pid, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	w, err := OpenWatch(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if gone, err := w.Gone(t.Context(), time.Minute); !gone || err != nil {
		t.Fatalf("gone %t, %v", gone, err)
	}
	for end := time.Now().Add(time.Minute); ; {
		n, err := Sweep(id, nil)
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%d processes do not go", n)
		}
	}
	if _, ok, _ := ReadExit(dir); ok {
		t.Error("a killed init left an exit record")
	}
}

func TestStopByExternalSIGTERM(t *testing.T) {
	t.Parallel()
	dir := step(t, "/bin/sh", "-c", "trap 'exit 9' TERM; echo up; while :; do sleep 0.05; done")
	spawn(t, dir)
	id, _, err := ReadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	for tick, end := time.Tick(pollInterval), time.After(time.Minute); ; {
		if b, err := os.ReadFile(LogPath(dir)); err == nil && len(b) > 0 {
			break
		}
		select {
		case <-tick:
		case <-end:
			t.Fatal("no output")
		}
	}
	if err := unix.Kill(id.Pid, unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if e := finish(t, dir); e.Code != 9 || !e.Stopped {
		t.Errorf("exit %+v, want 9, stopped", e)
	}
}

// build compiles slipway-init as the Makefile does. Without flags, it shares that build cache.
func build(t *testing.T, flags ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "slipway-init")
	cmd := exec.Command("go", "build", "-ldflags", "-s -w -funcalign=4", "-o", program)
	cmd.Args = append(cmd.Args, flags...)
	cmd.Args = append(cmd.Args, "github.com/slipway-ci/slipway/cmd/slipway-init")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOEXPERIMENT=nojsonv2,nosizespecializedmalloc")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("cannot build slipway-init: %v\n%s", err, out)
	}
	return program
}

// With the flags of a release, the size does not depend on the paths of the source. They recompile the standard library.
func TestProgramIsSmall(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	info, err := os.Stat(build(t, "-trimpath", "-gcflags=all=-dwarf=false"))
	if err != nil {
		t.Fatal(err)
	}
	if info.Size() > 3<<20 {
		t.Errorf("slipway-init has %d bytes, want less than 3 MiB", info.Size())
	}
}

// The standalone binary behaves like the built-in init.
func TestProgram(t *testing.T) {
	t.Parallel()
	program := build(t)
	dir := step(t, "/bin/sh", "-c", "echo hello; exit 3")
	i := launch(t, program)
	if mine, err := i.Run(t.Context(), dir); err != nil || !mine {
		t.Fatal(mine, err)
	}
	if e := finish(t, dir); e.Code != 3 {
		t.Errorf("exit %+v, want 3", e)
	}
	if err := i.End(); err != nil {
		t.Errorf("the init itself: %v", err)
	}
	if _, got := readAll(t, dir, 0); got != "hello\n" {
		t.Errorf("output %q", got)
	}
	if out, err := exec.Command(program).CombinedOutput(); err == nil || !bytes.Contains(out, []byte("usage:")) {
		t.Errorf("without arguments: %v, %s", err, out)
	}
}
