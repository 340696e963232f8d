package logexport

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxBacklog is how far back a restarted agent reads.
const maxBacklog = time.Hour

// positions records how far the output of each instance has been exported.
type positions struct {
	file string

	mu sync.Mutex
	// Floor is the position of the instances that Latest lacks.
	Floor  time.Time
	Latest map[service.InstanceID]time.Time
}

// loadPositions reads the file. Without a readable one, the export starts now.
func loadPositions(file string, now time.Time) *positions {
	p := &positions{file: file}
	data, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(data, p) != nil || p.Latest == nil {
		p.Floor, p.Latest = now, map[service.InstanceID]time.Time{}
	}
	p.expire(now)
	return p
}

// expire raises the floor to maxBacklog ago, which bounds Latest. It also drops positions in the future, which would
// skip new lines: a repeated line is better than a lost one. The caller holds mu.
func (p *positions) expire(now time.Time) {
	if oldest := now.Add(-maxBacklog); p.Floor.Before(oldest) || walltime.Future(p.Floor, now) {
		p.Floor = oldest
	}
	maps.DeleteFunc(p.Latest, func(_ service.InstanceID, at time.Time) bool { return at.Before(p.Floor) || walltime.Future(at, now) })
}

func (p *positions) of(id service.InstanceID) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(time.Now())
	if at, ok := p.Latest[id]; ok {
		return at
	}
	return p.Floor
}

func (p *positions) advance(id service.InstanceID, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.After(p.Latest[id]) {
		p.Latest[id] = at
	}
}

func (p *positions) save(now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(now)
	data, err := json.Marshal(p)
	if err == nil {
		err = atomicfile.WriteUnsynced(p.file, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cannot save the position of the export: %w", err)
	}
	return nil
}
