package engines

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// allowance is what an engine may use beyond the limits of its steps, for dockerd, containerd and BuildKit.
var allowance = ci.Resources{MilliCPU: 500, Memory: 384 << 20, Pids: 256}

// buildGroup is the control group in which dockerd runs the instructions of BuildKit.
const buildGroup = "docker"

// sumLimits adds one or more limits. A resource that one of them does not limit is unlimited, which is zero.
func sumLimits(all []ci.Resources) ci.Resources {
	total := all[0]
	add := func(sum *int64, limit int64) {
		if *sum == 0 || limit == 0 {
			*sum = 0
		} else {
			*sum += limit
		}
	}
	for _, r := range all[1:] {
		add(&total.MilliCPU, r.MilliCPU)
		add(&total.Memory, r.Memory)
		add(&total.Pids, r.Pids)
	}
	return total
}

// diskAccount attributes the growth of an engine's data to an attempt. Layers and build caches
// have no owner, so the attempt is charged what its concurrent attempts cannot account for.
type diskAccount struct {
	charged  int64   // when the set of concurrent attempts last changed
	baseline int64   // the size of the data at that time
	others   []int64 // the disk limits of the concurrent attempts; zero is unlimited
}

// written returns the attempt's part of the data, which has this size.
func (d *diskAccount) written(size int64) int64 {
	growth := size - d.baseline
	if growth > 0 && slices.Contains(d.others, 0) {
		return d.charged
	}
	for _, limit := range d.others {
		growth -= min(max(growth, 0), limit)
	}
	return max(d.charged+growth, 0)
}

// settle records that the concurrent attempts have changed.
func (d *diskAccount) settle(size int64, others []int64) {
	*d = diskAccount{charged: d.written(size), baseline: size, others: others}
}
