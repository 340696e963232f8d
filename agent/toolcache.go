package agent

import (
	"context"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

func (a *agent) toolCaches() toolstore.Host {
	return toolstore.Host{Dir: filepath.Join(a.cfg.Dir, toolstore.DirName)}
}

func (a *agent) trimToolCaches(ctx context.Context) error {
	return lifecycle.Every(ctx, toolstore.TrimInterval, func() {
		err := a.toolCaches().Trim(ctx, time.Now())
		if err != nil {
			a.cfg.Log.Warn("cannot delete old entries of tool caches", "error", err)
		}
	})
}

// toolCacheOwner implements disk.Owner for tool caches.
type toolCacheOwner struct{ host toolstore.Host }

func (o toolCacheOwner) Items(context.Context) (items []disk.Item, err error) {
	for _, c := range o.host.Copies() {
		i := disk.Item{
			Kind: disk.Cache, ID: c.ID, Name: string(c.Tenant) + "/" + c.Key, Place: placeAgent, Bytes: o.host.Size(c.ID), Used: c.Used, InUse: c.InUse,
		}
		if c.Key == "" {
			i.Kind = disk.Leftover
			i.Name = c.ID
		}
		items = append(items, i)
	}
	return items, nil
}

func (o toolCacheOwner) Evict(_ context.Context, i disk.Item) error {
	return translateInUse(o.host.Evict(i.ID), toolstore.ErrInUse)
}
