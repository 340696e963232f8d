package a

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

var leaks int

func TestMain(m *testing.M) {
	code := m.Run()
	os.Exit(max(code, leaks))
}

func atFirstAttempt(t *testing.T, fault func()) {
	err := os.Mkdir(filepath.Join(os.Getenv("ATTEMPTS"), filepath.Base(t.Name())), 0o700)
	if err == nil {
		fault()
	}
}

func TestBroken(t *testing.T)      { t.Fail() }
func TestFlaky1(t *testing.T)      { atFirstAttempt(t, t.Fail) }
func TestFlaky2(t *testing.T)      { atFirstAttempt(t, t.Fail) }
func TestFlaky3(t *testing.T)      { atFirstAttempt(t, t.Fail) }
func TestSkips(t *testing.T)       { atFirstAttempt(t, t.SkipNow) }
func TestPanic(t *testing.T)       { atFirstAttempt(t, func() { panic("planted") }) }
func TestServerPanic(t *testing.T) { atFirstAttempt(t, func() { t.Error("log:\npanic: planted") }) }
func TestChildRace(t *testing.T)   { atFirstAttempt(t, func() { t.Log("WARNING: DATA RACE") }) }
func TestKilled(t *testing.T) {
	atFirstAttempt(t, func() { syscall.Kill(os.Getpid(), syscall.SIGKILL) })
}
func TestExits(t *testing.T) { atFirstAttempt(t, func() { syscall.Exit(0) }) }
func TestLeaks(t *testing.T) { atFirstAttempt(t, func() { leaks++ }) }

func TestSubtest(t *testing.T) {
	t.Run("fails and then skips", func(t *testing.T) {
		atFirstAttempt(t, t.FailNow)
		t.SkipNow()
	})
}

//test:once
func TestDurable(t *testing.T) { atFirstAttempt(t, t.Fail) }

func TestEnvironment(t *testing.T) {
	if os.Getenv("GOGC") != "" || os.Getenv("RAPID_SEED") != "7" {
		t.Errorf("GOGC=%s RAPID_SEED=%s", os.Getenv("GOGC"), os.Getenv("RAPID_SEED"))
	}
}
