// Package memorybudget derives a coordinator's limits from the memory of its host.
//
// The limits of runs apply to the state's estimate of their size. With indexes, a run takes up to twice
// that, and the garbage collector needs free space besides.
package memorybudget

import (
	"cmp"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Budget is the memory that a coordinator may use, in bytes. Zero means unknown, and counts as 8 GiB.
type Budget int64

// Minimum is the smallest budget that can be configured.
const Minimum = 512 << 20

// OrHost returns the lowest of the host's memory, the limit of this process's cgroup, and a configured budget other than zero.
func OrHost(configured int64) Budget {
	sources := []memlimit.Provider{memlimit.FromSystem, memlimit.FromCgroup}
	if configured > 0 {
		sources = append(sources, memlimit.Limit(uint64(configured)))
	}
	return lowest(sources...)
}

func lowest(sources ...memlimit.Provider) Budget {
	var budget Budget
	for _, source := range sources {
		bytes, err := source()
		if err != nil {
			continue // it sets no limit
		}
		if budget == 0 || bytes < uint64(budget) {
			budget = Budget(bytes)
		}
	}
	return budget
}

func (b Budget) bytes() int64 { return cmp.Or(int64(b), 8<<30) }

// Runtime returns the Go runtime's soft limit. The rest is for the binary, git and the operating system.
func (b Budget) Runtime() int64 { return b.bytes() / 4 * 3 }

// History returns the size of all finished runs above which some are archived.
func (b Budget) History() int { return int(b.bytes() / 16) }

// IdleWorkflows returns the size of the unused workflows above which some are dropped.
func (b Budget) IdleWorkflows() int { return int(min(b.bytes()/32, 256<<20)) }

// TenantRuns returns the size of one tenant's runs above which it cannot start more.
func (b Budget) TenantRuns() int { return int(min(b.bytes()/8, 1<<30)) }

// AllRuns returns the size of all runs above which new ones are refused.
func (b Budget) AllRuns() int { return int(b.bytes() / 4) }
