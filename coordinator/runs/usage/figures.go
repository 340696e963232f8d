package usage

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/slipway-ci/slipway/shared/base/median"
)

// Figures are sums over attempts. Times are in seconds. The order of the fields is stored.
type Figures struct {
	_                                struct{} `cbor:",toarray"`
	Attempts, Passed, Failed, Reused int
	Slot, Wait, Duration, ReuseSaved float64
	Waits, Durations                 Histogram
	// Measured counts the attempts with a reservation and a peak. Reserved and Unused are their GiB-hours.
	Measured         int
	Reserved, Unused float64
	Peak             int64
}

func (f *Figures) count(a *attempt) {
	f.Attempts++
	switch a.Outcome {
	case reused:
		f.Reused++
		f.ReuseSaved += a.Duration.Seconds()
		return
	case passed:
		f.Passed++
	case failed:
		f.Failed++
	case undecided:
	}
	f.Slot += a.Slot.Seconds()
	f.Wait += a.Wait.Seconds()
	f.Waits.count(a.Wait)
	if a.Started && a.Outcome != undecided {
		f.Duration += a.Duration.Seconds()
		f.Durations.count(a.Duration)
	}
	f.Peak = max(f.Peak, a.Peak)
	if a.Reserved > 0 && a.Peak > 0 {
		const gib = 1 << 30
		f.Measured++
		f.Reserved += float64(a.Reserved) / gib * a.Slot.Hours()
		f.Unused += float64(max(0, a.Reserved-a.Peak)) / gib * a.Slot.Hours()
	}
}

func (f *Figures) add(o *Figures) {
	f.Attempts += o.Attempts
	f.Passed += o.Passed
	f.Failed += o.Failed
	f.Reused += o.Reused
	f.Slot += o.Slot
	f.Wait += o.Wait
	f.Duration += o.Duration
	f.ReuseSaved += o.ReuseSaved
	f.Waits.add(&o.Waits)
	f.Durations.add(&o.Durations)
	f.Measured += o.Measured
	f.Reserved += o.Reserved
	f.Unused += o.Unused
	f.Peak = max(f.Peak, o.Peak)
}

const (
	// binsPerDoubling puts the middle of a bin within 10% of all its values.
	binsPerDoubling = 4
	shortest        = 10 * time.Millisecond
	bins            = 104 // up to six days
)

// Histogram counts durations in logarithmic bins. The first bin stands for zero.
type Histogram struct{ counts [bins]uint32 }

func (h *Histogram) count(d time.Duration) {
	bin := 0
	if d >= shortest {
		bin = 1 + int(binsPerDoubling*math.Log2(float64(d)/float64(shortest)))
	}
	h.counts[min(bin, bins-1)]++
}

func (h *Histogram) add(o *Histogram) {
	for bin, n := range &o.counts {
		h.counts[bin] += n
	}
}

// Median returns the median in seconds, or nil without any duration.
func (h *Histogram) Median() *float64 {
	total := h.total()
	if total == 0 {
		return nil
	}
	return new(median.OfRanks(total, h.at))
}

// Percentile returns the seconds that p percent of the durations do not exceed, or nil if there are none.
func (h *Histogram) Percentile(p int) *float64 {
	total := h.total()
	if total == 0 {
		return nil
	}
	return new(h.at((p*total+99)/100 - 1))
}

func (h *Histogram) total() (total int) {
	for _, n := range &h.counts {
		total += int(n)
	}
	return total
}

// at returns the seconds of the duration at a position in ascending order. The first is 0.
func (h *Histogram) at(rank int) float64 {
	bin := 0
	for seen := int(h.counts[0]); seen <= rank; seen += int(h.counts[bin]) {
		bin++
	}
	if bin == 0 {
		return 0
	}
	return shortest.Seconds() * math.Exp2((float64(bin)-0.5)/binsPerDoubling)
}

// MarshalBinary writes the number and the count of each bin that is not empty.
func (h *Histogram) MarshalBinary() (data []byte, _ error) {
	for bin, n := range &h.counts {
		if n > 0 {
			data = binary.AppendUvarint(append(data, byte(bin)), uint64(n))
		}
	}
	return data, nil
}

// UnmarshalBinary reads the result of MarshalBinary.
func (h *Histogram) UnmarshalBinary(data []byte) error {
	*h = Histogram{}
	for len(data) > 0 {
		n, size := binary.Uvarint(data[1:])
		if data[0] >= bins || size <= 0 || n > math.MaxUint32 {
			return errDamaged
		}
		h.counts[data[0]] = uint32(n)
		data = data[1+size:]
	}
	return nil
}

// cacheUse compares the passes of one step with cold and warm tool caches. The order of the fields is stored.
type cacheUse struct {
	_                        struct{} `cbor:",toarray"`
	Cold, Warm               int
	ColdSeconds, WarmSeconds float64
}

// count takes fewer than 10% hits as a cold cache, because a build also reads what it has just written.
func (c *cacheUse) count(a *attempt) {
	if 10*a.Hits < a.Hits+a.Misses {
		c.add(&cacheUse{Cold: 1, ColdSeconds: a.Duration.Seconds()})
	} else {
		c.add(&cacheUse{Warm: 1, WarmSeconds: a.Duration.Seconds()})
	}
}

func (c *cacheUse) add(o *cacheUse) {
	c.Cold += o.Cold
	c.Warm += o.Warm
	c.ColdSeconds += o.ColdSeconds
	c.WarmSeconds += o.WarmSeconds
}

// saved estimates how much longer the warm passes would have taken with a cold cache. It can be negative.
func (c *cacheUse) saved() (seconds float64, known bool) {
	if c.Cold == 0 || c.Warm == 0 {
		return 0, false
	}
	return float64(c.Warm)*c.ColdSeconds/float64(c.Cold) - c.WarmSeconds, true
}
