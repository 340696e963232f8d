// Package upgrade replaces the program of a running agent by another one, and by the
// old one again when the new one does not come up.
//
//	asked ──> fetch, check the sha256 ──> try out ──> old kept as .old, new in its place ──> the
//	agent ends without its steps, and the same process goes on as the new program (Trial)
package upgrade

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/program"
)

// within bounds one upgrade, up to the restart.
const within = 4 * time.Minute

// Config is what an Upgrader needs.
type Config struct {
	Dir string // the agent's; the trial is written down there
	// Coordinators are the node addresses that may serve the program.
	Coordinators func() []string
	TLS          func() *tls.Config
	// Check tries a program out before it takes the place of this one.
	Check func(ctx context.Context, path string) error
	Log   *slog.Logger
}

// Upgrader does what coordinators ask: to run another program.
type Upgrader struct {
	cfg   Config
	asked chan record   // for Run; one at a time
	ready chan struct{} // closed when the new program is in its place

	mu   sync.Mutex
	last record // what was asked last
	busy bool
}

// New returns an Upgrader, which works while Run does.
func New(cfg Config) *Upgrader {
	u := &Upgrader{cfg: cfg, asked: make(chan record, 1), ready: make(chan struct{})}
	if r, err := load(cfg.Dir); err == nil && r.Stage != stageNew {
		u.last = r
		u.last.Why = cmp.Or(r.Why, wentBack) // of a trial that could not write down its end
	}
	return u
}

// Run returns nil when ctx ends, or before it, as soon as a new program is in its
// place: the caller then ends the agent and calls Exec.
func (u *Upgrader) Run(ctx context.Context) error {
	for !u.Replaced() {
		select {
		case <-ctx.Done():
			return nil
		case r := <-u.asked:
			u.work(ctx, r.Upgrade, r.Program)
		}
	}
	return nil
}

// Replaced reports whether another program is in the place of this one.
func (u *Upgrader) Replaced() bool {
	select {
	case <-u.ready:
		return true
	default:
		return false
	}
}

// Ask has this host run the program of that sha256, and returns the one that the
// agent runs now. It answers at once, and may be asked again and again. An upgrade
// that failed is not tried again; its error is the answer.
func (u *Upgrader) Ask(upgrade, sum string) (runs string, err error) {
	runs, err = program.Sum()
	if err != nil || runs == sum {
		return runs, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.last.Upgrade == upgrade {
		if u.last.Why != "" {
			return runs, ci.Errorf(ci.Conflict, "%s", u.last.Why)
		}
		return runs, nil
	}
	if u.busy {
		return runs, ci.Errorf(ci.Conflict, "is busy with another upgrade")
	}
	u.last, u.busy = record{Upgrade: upgrade, Program: sum}, true
	u.asked <- u.last
	return runs, nil
}

func (u *Upgrader) work(ctx context.Context, upgrade, sum string) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	u.cfg.Log.Info("the binary of this agent is being replaced", "sha256", sum)
	err := u.replace(ctx, upgrade, sum)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.busy = false
	if err != nil {
		u.cfg.Log.Error("cannot upgrade this agent; it keeps its current binary", "error", err)
		u.last.Why = "keeps its binary: " + err.Error()
		return
	}
	close(u.ready)
}

// replace puts the new program in the place of this one.
func (u *Upgrader) replace(ctx context.Context, upgrade, sum string) error {
	path, err := os.Executable()
	if err != nil {
		return fmt.Errorf("cannot find the agent's binary: %w", err)
	}
	// Written down before the program is in its place: one that starts without a record
	// is never taken back.
	if err := (record{Upgrade: upgrade, Program: sum, Path: path, Stage: stageNew}).save(u.cfg.Dir); err != nil {
		return err
	}
	if have, sumErr := program.SumOf(path); sumErr != nil || have != sum { // another agent of this host may have been here
		err = u.install(ctx, path, sum)
	} else {
		err = u.cfg.Check(ctx, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(recordPath(u.cfg.Dir)))
	}
	return nil
}

func (u *Upgrader) install(ctx context.Context, path, sum string) error {
	next, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".new-*")
	if err != nil {
		return fmt.Errorf("cannot write beside %s: %w", path, err)
	}
	defer os.Remove(next.Name()) // gone already when all went well
	err = errors.Join(u.fetch(ctx, next, sum), next.Chmod(0o755), next.Sync(), next.Close())
	if err != nil {
		return err
	}
	if err := u.cfg.Check(ctx, next.Name()); err != nil {
		return err
	}
	return swap(ctx, next.Name(), path, sum)
}

// swap keeps the program at path as the old one and puts the next in its place. Where another
// agent of this host has done so meanwhile, that one's old program is the way back.
func swap(ctx context.Context, next, path, sum string) error {
	lock, err := dirlock.Take(path + ".lock")
	for errors.Is(err, dirlock.ErrHeld) && ctx.Err() == nil {
		lock, err = dirlock.Take(path + ".lock")
	}
	if err != nil {
		return fmt.Errorf("cannot replace the binary: %w", err)
	}
	defer func() { _ = lock.Delete() }() // a file that stays harms nobody
	if have, err := program.SumOf(path); err == nil && have == sum {
		return nil
	}
	if err := keepOld(path); err != nil {
		return err
	}
	if err := os.Rename(next, path); err != nil {
		return fmt.Errorf("cannot replace the binary: %w", err)
	}
	return nil
}

// fetch gets the program from the first coordinator that has it.
func (u *Upgrader) fetch(ctx context.Context, to *os.File, sum string) error {
	transport := httptransport.New(&http.Transport{TLSClientConfig: u.cfg.TLS(), ForceAttemptHTTP2: true, TLSHandshakeTimeout: 5 * time.Second})
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	err := ci.Errorf(ci.Unavailable, "no coordinator is known")
	for _, addr := range u.cfg.Coordinators() {
		if err = download(ctx, client, "https://"+addr+"/program/"+sum, to, sum); err == nil {
			return nil
		}
	}
	return fmt.Errorf("cannot download the binary: %w", err)
}

func download(ctx context.Context, client *http.Client, url string, to *os.File, sum string) error {
	if _, err := to.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if err := to.Truncate(0); err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 512)) // the status says enough without
		return ci.Errorf(ci.NotFound, "%s: %s %s", url, res.Status, text)
	}
	h := sha256.New()
	if _, err := io.Copy(io.MultiWriter(to, h), res.Body); err != nil {
		return fmt.Errorf("%s: %w", url, err)
	}
	if got := hex.EncodeToString(h.Sum(nil)); got != sum {
		return ci.Errorf(ci.Invalid, "%s: the download has the sha256 %s", url, got)
	}
	return nil
}
