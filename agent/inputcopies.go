package agent

import (
	"context"

	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/runs/inputcopies"
)

// inputCopyOwner implements disk.Owner for the copies of inputs.
type inputCopyOwner struct{ host *inputcopies.Host }

func (o inputCopyOwner) Items(context.Context) (items []disk.Item, err error) {
	for _, set := range o.host.List() {
		items = append(items, disk.Item{
			Kind: disk.Cache, ID: set.ID, Name: "inputs/" + set.ID[:min(len(set.ID), 12)], Place: placeAgent,
			Bytes: o.host.Size(set.ID), Used: set.Used, Spare: true,
		})
	}
	return items, nil
}

func (o inputCopyOwner) Evict(_ context.Context, i disk.Item) error { return o.host.Evict(i.ID) }
