package agent

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

func TestRefresher(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	file := StoreCredentialsFile(cfg.Dir, join.Store{Temporary: true})
	cfg.Bucket.CredentialsFile = file
	synctest.Test(t, func(t *testing.T) {
		var calls, refused atomic.Int64
		var down atomic.Bool
		r := newRefresher(cfg, func(context.Context) (objectstore.Credentials, error) {
			if calls.Add(1); down.Load() {
				return objectstore.Credentials{}, errors.New("STS is down")
			}
			return objectstore.Credentials{AccessKeyID: "key", Expiration: time.Now().Add(time.Hour)}, nil
		}, func() time.Duration { return time.Duration(refused.Load()) }, func() bool { return false })
		tasks := lifecycle.NewTasks(t.Context())
		tasks.Go("refresher", func(ctx context.Context) { _ = r.run(ctx) })
		defer func() { _ = tasks.Stop() }()
		// after advances the simulated clock, and returns the calls meanwhile and the lifetime left.
		after := func(d time.Duration) (int64, time.Duration) {
			<-time.After(d)
			synctest.Wait()
			var c objectstore.Credentials
			if data, err := os.ReadFile(file); err != nil || json.Unmarshal(data, &c) != nil {
				t.Fatalf("cannot read %q: %v", data, err)
			}
			return calls.Swap(0), time.Until(c.Expiration)
		}
		for range 60 {
			if n, left := after(time.Minute); n > 1 || left < 40*time.Minute {
				t.Fatalf("%d calls in a minute, and %s left", n, left)
			}
		}
		r.connected()
		if n, left := after(0); n != 1 || left != time.Hour {
			t.Errorf("after a reconnect: %d calls, %s left", n, left)
		}
		refused.Store(1)
		if n, _ := after(refreshPoll); n != 1 {
			t.Errorf("%d calls while uploads fail", n)
		}
		refused.Store(0)
		down.Store(true)
		if n, left := after(2 * time.Hour); n > 800 || left != -time.Hour {
			t.Errorf("in an outage: %d calls, %s left", n, left)
		}
		down.Store(false)
		if _, left := after(time.Minute); left < 59*time.Minute {
			t.Errorf("%s left after the outage", left)
		}
	})
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", info, err)
	}
	cfg.Bucket.CredentialsFile = "" // the cluster has turned STS off
	if err := newRefresher(cfg, nil, nil, nil).run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("unused credentials remain: %v", err)
	}
}
