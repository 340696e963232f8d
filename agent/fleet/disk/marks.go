package disk

import (
	"cmp"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Marks say from where on something is done. Percentages are of what an
// ordinary user may fill, of bytes and of inodes alike. Zero fields get their
// defaults.
type Marks struct {
	Start  float64 // room is made, until Start - 5 is reached; default 75
	Hard   float64 // also of what was used within Fresh; default 85
	Refuse float64 // no new step is taken; default 90
	// MinFree is a second reason to refuse, and to make room: fewer bytes free.
	// Default 2 GiB. On a small disk it is a quarter of it at most.
	MinFree int64
	// Roomy is how many free bytes are enough whatever their percentage: then no
	// step is refused. Default 50 GiB.
	Roomy int64
	Fresh time.Duration // default 1 h
	// Caps bound kinds in bytes, however much room there is.
	Caps map[Kind]int64
}

const (
	slack    = 5 // percent below Start at which making room ends
	recovery = 2 // percent below Refuse from which on steps are taken again
)

// Check refuses marks that make no sense.
func (m Marks) Check() error {
	_, err := m.withDefaults()
	return err
}

// withDefaults fills what may be left out and refuses what makes no sense.
func (m Marks) withDefaults() (Marks, error) {
	m.Start, m.Hard, m.Refuse = cmp.Or(m.Start, 75), cmp.Or(m.Hard, 85), cmp.Or(m.Refuse, 90)
	m.MinFree, m.Roomy, m.Fresh = cmp.Or(m.MinFree, 2<<30), cmp.Or(m.Roomy, 50<<30), cmp.Or(m.Fresh, time.Hour)
	if !(slack < m.Start && m.Start <= m.Hard && m.Hard <= m.Refuse && m.Refuse <= 100) || m.MinFree < 0 || m.Roomy < 0 || m.Fresh < 0 {
		return m, ci.FieldErrorf(ci.Invalid, "disk", "invalid disk thresholds %v, %v and %v: they must increase, from more than %d to at most 100", m.Start, m.Hard, m.Refuse, slack)
	}
	for k, limit := range m.Caps {
		if limit <= 0 {
			return m, ci.FieldErrorf(ci.Invalid, "disk", "cannot limit the kind %s to %d bytes", k, limit)
		}
	}
	return m, nil
}

// Usage is one file system.
type Usage struct {
	Path       string
	Places     []string // that lie on it
	Used, Free int64    // bytes; Free is what an ordinary user may take
	Inodes     float64  // percent in use; 0 where there is no limit
}

// percent is how full the disk is, as df has it.
func (u Usage) percent() float64 {
	if u.Used+u.Free <= 0 {
		return 0
	}
	return 100 * float64(u.Used) / float64(u.Used+u.Free)
}

func (u Usage) minFree(m Marks) int64 { return min(m.MinFree, (u.Used+u.Free)/4) }

// over reports whether the disk is as full as the percentage.
func (u Usage) over(mark float64) bool { return u.percent() >= mark || u.Inodes >= mark }

// scarce reports whether so few bytes are free that a step may still be refused for it.
func (u Usage) scarce(m Marks) bool {
	least := u.minFree(m)
	return u.Free < least+least/10
}

// need is how much room a disk needs.
type need int

const (
	none need = iota
	some      // what nobody has used lately goes
	much      // what was used lately goes, too
)

// need ends no sooner than refusal does: an agent that refuses steps for want of room, and
// makes none, would do so for ever.
func (u Usage) need(m Marks) need {
	over := m.Refuse - recovery
	switch hard := min(m.Hard, over); {
	case u.scarce(m), u.Inodes >= hard, u.percent() >= hard && u.Free < m.Roomy:
		return much
	case u.over(min(m.Start, over)):
		return some
	}
	return none
}

// goal is how many bytes more should be free.
func (u Usage) goal(m Marks) int64 {
	total := float64(u.Used + u.Free)
	goal := u.Used - int64(total*(m.Start-slack)/100)
	return max(goal, u.minFree(m)*5/4-u.Free, 0)
}

// Refuse says why no new step is taken, or "". Was is what it said last: what
// refuses goes on a little longer, so that a disk at the mark does not flap.
func Refuse(disks []Usage, m Marks, was bool) string {
	for _, u := range disks {
		mark, least := m.Refuse, u.minFree(m)
		if was {
			mark, least = mark-recovery, least+least/10
		}
		switch {
		case u.Free < least:
			return fmt.Sprintf("the disk of %s has %s free (limit %s)", u.Path, ci.Size(u.Free), ci.Size(u.minFree(m)))
		case u.percent() >= mark && u.Free < m.Roomy:
			return fmt.Sprintf("the disk of %s is %.0f %% full (limit %.0f %%)", u.Path, u.percent(), m.Refuse)
		case u.Inodes >= mark:
			return fmt.Sprintf("the disk of %s has %.0f %% of its inodes in use (limit %.0f %%)", u.Path, u.Inodes, m.Refuse)
		}
	}
	return ""
}
