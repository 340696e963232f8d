package disk

import (
	"context"
	"log/slog"
	"math"
	"path/filepath"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	lookEach = time.Second      // between two looks at the disks
	pace     = 30 * time.Second // between two rounds of making room
	capsPace = 5 * time.Minute  // where it is only for the caps: measuring costs
	rounds   = 4                // of making room at once
	idle     = 9                // times as long as a round has taken is rested, where it made no room
	reserves = int64(64 << 20)  // of the agent's own, where the disk is not small
	nothing  = int64(1 << 20)   // with less than this free, a disk is full
)

// Config is what a Keeper needs.
type Config struct {
	Dir    string  // the agent's folder, which holds the reserve
	Places []Place // the first one is the agent's
	Owners []Owner
	Marks  Marks
	// Changed is called when Refuses has news; nil is allowed.
	Changed func()
	Measure func([]Place) ([]Usage, error) // default Measure
	Now     func() time.Time               // default time.Now
	Log     *slog.Logger
}

// Keeper keeps the disks. It is safe for concurrent use.
type Keeper struct {
	cfg     Config
	reserve *reserve
	wake    chan struct{} // capacity 1: room is to be made
	making  sync.Mutex    // one round at a time

	mu      sync.Mutex
	refuses string
	told    time.Time            // when refuses was last put into words
	blind   bool                 // the disks could not be looked at
	need    need                 // of the disk that needs most, at the last look
	last    time.Time            // of the last round
	filled  map[string]time.Time // when each disk was nearly full last, by its path
	rest    time.Duration        // after it: it has cost something, and made no room
}

// New looks at the disks for the first time and takes the reserve.
func New(cfg Config) (*Keeper, error) {
	var err error
	if cfg.Marks, err = cfg.Marks.withDefaults(); err != nil {
		return nil, err
	}
	if cfg.Measure == nil {
		cfg.Measure = Measure
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Changed == nil {
		cfg.Changed = func() {}
	}
	k := &Keeper{cfg: cfg, wake: make(chan struct{}, 1), filled: map[string]time.Time{}}
	disks, err := cfg.Measure(cfg.Places)
	if err != nil {
		return nil, err
	}
	own := disks[0]
	k.reserve = &reserve{path: filepath.Join(cfg.Dir, "reserve"), size: min(reserves, (own.Used+own.Free)/16)}
	k.look()
	return k, nil
}

// Run looks at the disks and makes room until ctx ends. The reserve stays.
func (k *Keeper) Run(ctx context.Context) error {
	var g lifecycle.Group
	g.Add("make room", k.makeRoom)
	g.Add("look", func(ctx context.Context) error { return lifecycle.Every(ctx, lookEach, k.look) })
	return g.Run(ctx)
}

// Ended tells that an attempt has ended: what it held may go.
func (k *Keeper) Ended() {
	k.mu.Lock()
	due := k.claim(k.need > none && k.cfg.Now().Sub(k.last) >= k.rest)
	k.mu.Unlock()
	if due {
		k.poke()
	}
}

// claim takes note of a round that is due: no other one is until it is over. The caller
// holds mu.
func (k *Keeper) claim(due bool) bool {
	if due {
		k.rest = math.MaxInt64
	}
	return due
}

func (k *Keeper) poke() {
	select {
	case k.wake <- struct{}{}:
	default: // a round is due already
	}
}

// look measures, and does what cannot wait.
func (k *Keeper) look() {
	disks, err := k.cfg.Measure(k.cfg.Places)
	k.mu.Lock()
	if err != nil {
		if !k.blind {
			k.cfg.Log.Error("cannot check the agent's disks", "error", err)
		}
		k.blind = true
		k.mu.Unlock()
		return
	}
	k.blind = false
	now, was := k.cfg.Now(), k.refuses
	why := Refuse(disks, k.cfg.Marks, was != "")
	// The figures in it change all the time, and each text is told to the cluster.
	if (why == "") != (was == "") || now.Sub(k.told) >= pace {
		k.refuses, k.told = why, now
	}
	for _, u := range disks {
		if u.Free < u.minFree(k.cfg.Marks) || u.Inodes >= k.cfg.Marks.Refuse {
			k.filled[u.Path] = now
		}
	}
	changed := k.refuses != was
	since, crossed := now.Sub(k.last), k.crossed(disks)
	due := k.claim(crossed || since >= k.rest && (since >= pace && k.need > none || since >= capsPace && len(k.cfg.Marks.Caps) > 0))
	k.mu.Unlock()
	if changed {
		k.cfg.Log.Warn("the agent started or stopped refusing new steps because of disk space", "refuses", why)
		k.cfg.Changed()
	}
	if due {
		k.poke()
	}
	k.keepReserve(disks[0])
}

// crossed notes how much room is needed, and reports whether that is more than before;
// the caller holds mu.
func (k *Keeper) crossed(disks []Usage) bool {
	was := k.need
	k.need = none
	for _, u := range disks {
		k.need = max(k.need, u.need(k.cfg.Marks))
	}
	return k.need > was
}

// keepReserve gives the reserve up when the disk is full, and takes it again
// when there is more than room for it.
func (k *Keeper) keepReserve(u Usage) {
	switch held, _ := k.reserve.state(); {
	case held && u.Free < nothing:
		k.Relieve()
	case !held && u.Free > 3*k.reserve.size:
		if err := k.reserve.hold(); err != nil {
			k.cfg.Log.Warn("the agent cannot reserve disk space for its journal", "error", err)
		}
	}
}

// Relieve gives the reserve up, because a write has just failed for want of
// room; it reports whether there was one, so that the write is worth a second
// try.
func (k *Keeper) Relieve() bool {
	if !k.reserve.release() {
		return false
	}
	k.cfg.Log.Error("the agent's disk is full: releasing the space reserved for the journal", "reserve", ci.Size(k.reserve.size))
	k.poke()
	return true
}

// Refuses says why no new step is taken, or "".
func (k *Keeper) Refuses() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.refuses
}

// Full says which disk has nothing left, and what to do; "" when none is full. A
// disk on which the agent had to give up its reserve counts as full until it is back:
// the step that filled it may have cleaned up since.
func (k *Keeper) Full() string {
	disks, err := k.cfg.Measure(k.cfg.Places)
	if err != nil {
		return "" // nobody can tell
	}
	_, givenUp := k.reserve.state()
	for n, u := range disks {
		if u.Inodes >= 99.9 {
			return "the disk of " + u.Path + " had no free inodes; create fewer files, or delete some (df -i, slipway agent gc)"
		}
		if u.Free < nothing || n == 0 && givenUp {
			return "the disk of " + u.Path + " was full, with " + ci.Size(u.Free) + " of " + ci.Size(u.Used+u.Free) + " free; " + advice
		}
	}
	return ""
}

const advice = "reduce what the step writes, or free disk space (slipway agent df, slipway agent gc)"

// Filled says which disk was nearly full at some time since, and what to do; "" when none
// was. A look each second does not see the moment in which nothing is left.
func (k *Keeper) Filled(since time.Time) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for path, at := range k.filled {
		if !at.Before(since) {
			return "the disk of " + path + " was nearly full while the step ran; " + advice
		}
	}
	return ""
}

// Report says what takes room.
func (k *Keeper) Report(ctx context.Context) (*ci.DiskReport, error) {
	disks, err := k.cfg.Measure(k.cfg.Places)
	if err != nil {
		return nil, err
	}
	items, problems := k.items(ctx)
	return report(disks, items, problems, k.cfg.Marks, k.Refuses()), nil
}
