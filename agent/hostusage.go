package agent

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

// cpuSample is the time over which CPU use is measured.
const cpuSample = 250 * time.Millisecond

// hostUsage measures the host. Concurrent orders share one measurement, so a hung disk blocks one thread.
func (o orderHandler) hostUsage(context.Context, orders.None) (orders.HostUsage, error) {
	usage, err, _ := o.measuring.Do("", func() (any, error) { return measureHost(o.cfg.Dir) })
	if err != nil {
		return orders.HostUsage{}, fmt.Errorf("cannot measure the host: %w", err)
	}
	return *usage.(*orders.HostUsage), nil
}

func measureHost(dir string) (*orders.HostUsage, error) {
	before, err := os.ReadFile("/proc/stat")
	if err != nil {
		return nil, err
	}
	time.Sleep(cpuSample)
	after, err := os.ReadFile("/proc/stat")
	if err != nil {
		return nil, err
	}
	meminfo, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return nil, err
	}
	var fs syscall.Statfs_t
	err = syscall.Statfs(dir, &fs)
	if err != nil {
		return nil, err
	}
	usage := usageOf(string(before), string(after), string(meminfo))
	usage.Disk = float64(fs.Blocks-fs.Bfree+fs.Bavail) * float64(fs.Bsize) // as df, without the blocks reserved for root
	usage.DiskUsed = float64(fs.Blocks-fs.Bfree) * float64(fs.Bsize)
	return usage, nil
}

// usageOf computes CPU and memory use from two readings of /proc/stat and one of /proc/meminfo.
func usageOf(before, after, meminfo string) *orders.HostUsage {
	usage := &orders.HostUsage{CPUs: float64(strings.Count(after, "\ncpu")), Memory: meminfoBytes(meminfo, "MemTotal")}
	usage.MemoryUsed = usage.Memory - meminfoBytes(meminfo, "MemAvailable")
	busyBefore, totalBefore := cpuTicks(before)
	busyAfter, totalAfter := cpuTicks(after)
	if totalAfter > totalBefore {
		usage.CPUsUsed = usage.CPUs * min(1, (busyAfter-busyBefore)/(totalAfter-totalBefore))
	}
	return usage
}

// cpuTicks reads the first line of /proc/stat. Its columns after the eighth repeat earlier ones.
func cpuTicks(stat string) (busy, total float64) {
	const idle, iowait, steal = 4, 5, 8
	line, _, _ := strings.Cut(stat, "\n")
	fields := strings.Fields(line)
	for i := 1; i < len(fields) && i <= steal; i++ {
		ticks, _ := strconv.ParseFloat(fields[i], 64) // the kernel writes numbers
		total += ticks
		if i != idle && i != iowait {
			busy += ticks
		}
	}
	return busy, total
}

func meminfoBytes(meminfo, name string) float64 {
	for line := range strings.Lines(meminfo) {
		fields := strings.Fields(line)
		if len(fields) > 1 && fields[0] == name+":" {
			kib, _ := strconv.ParseFloat(fields[1], 64) // the kernel writes numbers
			return kib * 1024
		}
	}
	return 0
}
