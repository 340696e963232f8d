package ci

import (
	"fmt"
	"time"
)

// Usage is what an attempt has used of its host. It is sampled, so what lasts
// less than a moment may not show; it only ever grows.
type Usage struct {
	CPU time.Duration // on all cores together
	// MaxMemory is the most that was held at once, in bytes, without what the
	// kernel can drop at any time (files that it has read).
	MaxMemory             int64
	ReadBytes, WriteBytes int64 // from and to disks, where the kernel tells
}

// Max returns the larger of each figure.
func (u Usage) Max(o Usage) Usage {
	return Usage{
		CPU:       max(u.CPU, o.CPU),
		MaxMemory: max(u.MaxMemory, o.MaxMemory),
		ReadBytes: max(u.ReadBytes, o.ReadBytes), WriteBytes: max(u.WriteBytes, o.WriteBytes),
	}
}

// NearLimit reports whether the memory came within a tenth of the limit; a
// limit of 0 is none.
func (u Usage) NearLimit(limit int64) bool {
	return limit > 0 && u.MaxMemory >= limit-limit/10
}

// Size renders bytes for people, in binary units: 1.9 GiB.
func Size(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	v := float64(n)
	unit := -1
	for ; v >= 1024 && unit < 3; unit++ {
		v /= 1024
	}
	if v >= 100 {
		return fmt.Sprintf("%.0f %s", v, sizeUnits[unit])
	}
	return fmt.Sprintf("%.1f %s", v, sizeUnits[unit])
}

var sizeUnits = []string{"KiB", "MiB", "GiB", "TiB"}
