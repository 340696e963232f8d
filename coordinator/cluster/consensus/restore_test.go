package consensus

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestNewClusterSkipsUsedEpochs(t *testing.T) {
	t.Parallel()
	ca := authority(t)
	var bucketUp atomic.Bool
	start := func() *member {
		m := newMember(t)
		m.cfg.LastEpoch = func(context.Context) (uint64, error) {
			if !bucketUp.Load() {
				return 0, errors.New("connection refused")
			}
			return 3, nil
		}
		m.mustStart(t, ca)
		m.mustLead(t)
		return m
	}
	lost := start()
	lost.propose(t, "one")
	var saved bytes.Buffer
	if err := lost.cfg.Store.Snapshot().Persist(&saved); err != nil {
		t.Fatal(err)
	}
	restore := func(m *member) error {
		_, err := m.node.Restore(soon(t), bytes.NewReader(saved.Bytes()), ci.System)
		return err
	}
	for range 2 {
		if err := restore(lost); err != nil {
			t.Fatalf("the same cluster needs no bucket: %v", err)
		}
	}

	fresh := start()
	err := restore(fresh)
	if ci.KindOf(err) != ci.Unavailable || fresh.has("one") {
		t.Fatalf("a new cluster without its bucket: %v", err)
	}
	bucketUp.Store(true)
	if err := restore(fresh); err != nil {
		t.Fatal(err)
	}
	fresh.propose(t, "two")
	v := fresh.cfg.Store.View()
	if v.Cluster().Epoch != 4 || v.Fence() <= lost.cfg.Store.View().Fence() || !fresh.has("one") {
		t.Errorf("epoch %d, fence %d, restored %t", v.Cluster().Epoch, v.Fence(), fresh.has("one"))
	}
}
