package ci

import (
	"fmt"
	"time"
)

// Usage is an attempt's resource usage. It is sampled, so it can miss short peaks. Its values never decrease.
type Usage struct {
	CPU time.Duration // on all cores together
	// MaxMemory is the peak memory in bytes, excluding the reclaimable page cache.
	MaxMemory             int64
	ReadBytes, WriteBytes int64 // disk I/O, if the kernel reports it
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

// Size formats a byte count in binary units, such as "1.9 GiB".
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
