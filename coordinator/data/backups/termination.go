package backups

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// rescueAge is the age above which a volume that cannot leave a terminating host is backed up again.
	rescueAge = 5 * time.Minute
	// writersWait is how long a last backup waits for the service to stop.
	writersWait = 15 * time.Second
	// closingPoll is how often it checks meanwhile.
	closingPoll = time.Second
)

// rescue backs up a key's volumes on a terminating host, unless it has recently. It reports whether such a backup runs.
func (s *step) rescue(v *state.View, key service.Key, host ci.AgentID, now time.Time) (running bool) {
	data := state.DataOf(v)
	for _, volume := range v.VolumesOf(key) {
		if !volume.Current() || volume.Agent != host {
			continue
		}
		ref := service.VolumeRef{Key: key, Name: volume.Name}
		last := lastUnscheduled(data, ref)
		_, obstacle := data.PlanBackup(ref)
		switch {
		case last != nil && last.State.Active():
			running = true
		case last != nil && last.By == ci.System && v.Clock().Since(last.FinishedAt, now) < rescueAge:
		case obstacle == nil:
			s.ops = append(s.ops, &state.StartBackup{Volume: ref, Files: dumpFailed(data, ref, now)})
			running = true
		}
	}
	return running
}

// lastBackups backs up a key's volumes on a closing host once their writers have stopped.
// It reports whether any still lacks its backup.
func (s *step) lastBackups(v *state.View, key service.Key, now time.Time) bool {
	data := state.DataOf(v)
	volumes := data.AwaitingLastBackup(key)
	for _, volume := range volumes {
		s.wakeAt(now.Add(closingPoll))
		ref := service.VolumeRef{Key: key, Name: volume.Name}
		since := data.ClosingSince(volume)
		last := lastUnscheduled(data, ref)
		_, obstacle := data.PlanBackup(ref)
		switch {
		case last != nil && last.State.Active():
		case last != nil && last.Last && v.Clock().Since(last.FinishedAt, now) < quickRetry:
		case writersRun(v, key.Owner()) && v.Clock().Since(since, now) < writersWait:
		case obstacle == nil:
			s.ops = append(s.ops, &state.StartBackup{Volume: ref, Last: true, Files: dumpFailed(data, ref, now)})
		}
	}
	return len(volumes) > 0
}

// dumpFailed reports whether a volume's latest dump has failed recently. A terminating host then copies the files instead.
func dumpFailed(data state.Data, ref service.VolumeRef, now time.Time) bool {
	for _, t := range data.Transfers(ref) {
		if t.IsBackup() && !t.Scheduled && t.Format != service.FormatFiles {
			return t.State == service.TransferFailed && now.Sub(t.FinishedAt) < 2*rescueAge
		}
	}
	return false
}

// lastUnscheduled returns the newest backup of a volume that no schedule has started, or nil.
func lastUnscheduled(data state.Data, ref service.VolumeRef) *service.Transfer {
	for _, t := range data.Transfers(ref) {
		if t.IsBackup() && !t.Scheduled {
			return t
		}
	}
	return nil
}

// writersRun reports whether a service that is being stopped for a last backup still has a container.
func writersRun(v *state.View, key service.Key) bool {
	s := v.Service(key)
	if s == nil || state.DataOf(v).HoldsWriters(key) == "" {
		return false
	}
	return slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return in.Holds() })
}
