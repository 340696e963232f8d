package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/fleet/hostusage"
)

// cpuSample is the time over which CPU use is measured.
const cpuSample = 250 * time.Millisecond

// hostUsage answers a hostusage.Order. Concurrent orders share one measurement,
// so a hung disk blocks one thread.
func (o orders) hostUsage() (session.Answer, error) {
	encoded, err, _ := o.measuring.Do("", func() (any, error) {
		usage, err := measureHost(o.cfg.Dir)
		if err != nil {
			return nil, fmt.Errorf("cannot measure the host: %w", err)
		}
		return json.Marshal(usage)
	})
	if err != nil {
		return session.Answer{}, err
	}
	return session.Answer{Console: encoded.([]byte)}, nil
}

func measureHost(dir string) (*hostusage.Usage, error) {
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
func usageOf(before, after, meminfo string) *hostusage.Usage {
	usage := &hostusage.Usage{CPUs: float64(strings.Count(after, "\ncpu")), Memory: meminfoBytes(meminfo, "MemTotal")}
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
