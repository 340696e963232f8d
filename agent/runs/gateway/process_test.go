package gateway

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestProcessIsPrivate(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	held, err := os.Create(filepath.Join(p.Dir, "held")) // as a shell leaves its files open
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	if _, err := unix.FcntlInt(held.Fd(), unix.F_SETFD, 0); err != nil {
		t.Fatal(err)
	}
	c, child := p.startGateway(t)
	mustConfigure(t, p, c)
	socket := p.socket()
	for name, want := range map[string]fs.FileMode{socket: 0o600, filepath.Dir(socket): 0o700} {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v, want %v", name, info.Mode(), err, want)
		}
	}
	open, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", child.os.Pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range open {
		if to, _ := os.Readlink(fd); strings.HasSuffix(to, "/held") {
			t.Errorf("the gateway holds %s of its starter", to)
		}
	}
	err = filepath.WalkDir(filepath.Dir(p.Dir), func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		if strings.Contains(string(text), "very secret") {
			t.Errorf("%s has the store's secret", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestProcessEndsAlone(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	p.Build = shortLived
	c, child := p.startGateway(t)
	mustConfigure(t, p, c)
	mustOpen(t, c, p.attempt(t, "a"))
	// With an attempt, it outlives its idle limit.
	lock := p.layout().lockPath()
	if l, err := dirlock.Take(lock); err == nil { // waits two seconds
		t.Errorf("the gateway holds no lock: %v", l.Release())
	}
	if child.exited() {
		t.Fatal("it has ended, with an attempt")
	}
	if err := c.Close(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	c.Disconnect()
	eventually(t, "it ends without attempts and agent", child.exited)
	if left, err := os.ReadDir(p.RuntimeDir); err == nil {
		t.Errorf("it left %v", left)
	}
}

func TestProcessEndsWithTheFolder(t *testing.T) {
	t.Parallel()
	for name, killed := range map[string]bool{"by itself": false, "killed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newFixture(t)
			c, child := p.startGateway(t)
			mustConfigure(t, p, c)
			o := mustOpen(t, c, p.attempt(t, "a"))
			if killed {
				if err := child.os.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.RemoveAll(p.Dir); err != nil {
				t.Fatal(err)
			}
			eventually(t, "it ends when the agent's folder is gone", child.exited)
			// The next gateway of another agent sweeps what it has left.
			other := &fixture{Config: p.Config, store: p.store}
			other.Dir += "-other"
			if err := os.Mkdir(other.Dir, 0o700); err != nil {
				t.Fatal(err)
			}
			other.startGateway(t)
			if _, err := os.Stat(o.Folder); !os.IsNotExist(err) {
				t.Errorf("the folder of the attempt: %v", err)
			}
			if _, err := os.Stat(p.home()); !os.IsNotExist(err) {
				t.Errorf("the folder of the gateway: %v", err)
			}
		})
	}
}

// A gateway without its socket is unreachable, so it exits to allow a replacement.
func TestProcessEndsWithItsSocket(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	c, child := p.startGateway(t)
	mustConfigure(t, p, c)
	mustOpen(t, c, p.attempt(t, "a"))
	if err := os.Remove(p.socket()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it ends when its socket is gone", child.exited)
}

func TestProcessOnlyOnce(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	c, _ := p.startGateway(t)
	mustConfigure(t, p, c)
	mustOpen(t, c, p.attempt(t, "a")) // keeps the gateway running
	err := RunProcess(t.Context(), p.Config, p.socket(), Life{})
	if ci.KindOf(err) != ci.Conflict {
		t.Errorf("a second one: %v", err)
	}
	if err := RunProcess(t.Context(), p.Config, filepath.Join(p.Dir, "x.sock"), Life{}); ci.KindOf(err) != ci.Invalid {
		t.Errorf("at another place: %v", err)
	}
	if _, err := c.Hello(t.Context()); err != nil {
		t.Errorf("the first one: %v", err)
	}
}

// A gateway that outlives its agent uses the next agent's keys.
func TestProcessTakesNewKeys(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	c, _ := p.startGateway(t)
	setup, a := p.setup(), p.attempt(t, "a")
	setup.Bucket.AccessKey, setup.Bucket.SecretKey = "", ""
	for _, key := range []string{"FIRST", "SECOND"} {
		setup.Env = map[string]string{"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": "s", "AWS_EC2_METADATA_DISABLED": "true"}
		if _, err := c.Configure(t.Context(), setup); err != nil {
			t.Fatal(err)
		}
		if err := p.put(t, a, mustOpen(t, c, a), "x", key); err != nil {
			t.Fatal(err)
		}
		p.store.mu.Lock()
		if !strings.Contains(p.store.authorization, "Credential="+key+"/") {
			t.Errorf("with the key %s the store is asked as %q", key, p.store.authorization)
		}
		p.store.mu.Unlock()
	}
}
