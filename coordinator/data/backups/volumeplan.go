package backups

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// probationRestarts is how often an instance may exit on a new volume before the old one returns.
	probationRestarts = 3
	// placementWait is how long a new volume may be without an instance.
	placementWait = time.Minute
	// An evacuation retries a failed move after quickRetry, unless quickRetries have failed within slowRetry.
	quickRetry, slowRetry = 5 * time.Second, 5 * time.Minute
	quickRetries          = 3
)

// volumes decides the upgrade, the moves, the returns and the expiry of a key's volumes.
func (s *step) volumes(v *state.View, key service.Key, now time.Time) {
	data := state.DataOf(v)
	closing := s.lastBackups(v, key, now)
	if !closing && data.Replacing(key) == nil && data.Hold(key) == "" {
		s.replace(v, key, now)
	}
	for _, volume := range v.VolumesOf(key) {
		a := v.Agent(volume.Agent)
		hostLeft := a == nil || a.State == ci.AgentGone
		expiry, expires := data.Expiry(volume)
		switch {
		case state.Discarded(volume) && hostLeft && v.Volume(key, volume.Name) == volume:
			s.ops = append(s.ops, &state.DeleteVolume{Key: key, Volume: volume.Name})
		case expires:
			if s.passed(v, expiry, now) {
				s.ops = append(s.ops, &state.ExpireVolume{ID: volume.ID})
			}
		case state.Discarded(volume) || volume.Retained != nil:
			s.wakeAt(now.Add(time.Minute)) // its host may return or be removed
		}
	}
}

// replace starts at most one operation that changes which volumes are in service.
func (s *step) replace(v *state.View, key service.Key, now time.Time) {
	data := state.DataOf(v)
	for _, volume := range v.VolumesOf(key) {
		if volume.Probation == nil {
			continue
		}
		s.wakeAt(now.Add(blockedPoll))
		failure := startFailure(v, volume, now)
		if _, err := data.PlanUndo(volume.Probation.Previous); err == nil && failure != "" {
			s.ops = append(s.ops, &state.UndoVolume{Copy: volume.Probation.Previous, Failure: failure})
			return
		}
	}
	if data.AwaitsUpgrade(key) {
		s.ops = append(s.ops, &state.UpgradeDatabase{Key: key})
		return
	}
	for _, host := range data.HostsOf(key) {
		if data.Evacuates(host) {
			s.evacuate(v, key, host, now)
			return
		}
	}
}

// startFailure says why a service does not start on a volume that is on probation, or returns "".
// On an unreachable host, it may have started and taken writes.
func startFailure(v *state.View, volume *service.Volume, now time.Time) string {
	s := v.Service(volume.Key)
	if s == nil || s.Current == 0 || !state.DataOf(v).Reachable(volume.Agent) {
		return ""
	}
	deadline := v.Deployment(s.Key, s.Current).Config.Health.Deadline
	for _, in := range s.Instances {
		if in.Task || in.Process != "" || in.Want != service.WantRun {
			continue
		}
		crashes := in.Status.State == service.StateRestarting && in.Status.Restarts >= probationRestarts
		switch {
		case in.Deployment != s.Current: // its release may be the cause
		case crashes || in.Status.State == service.StateFailed:
			return cmp.Or(in.Status.Message, "the instance keeps exiting")
		case v.Clock().Since(in.CreatedAt, now) > deadline:
			return fmt.Sprintf("no instance became healthy within %s: %s", deadline, in.Status.Message)
		}
		return ""
	}
	if s.Target == 0 && v.Clock().Since(time.Unix(0, volume.Generation), now) > placementWait {
		return s.Waiting
	}
	return ""
}

// evacuate moves a key's volumes off a host. If the host is about to be terminated, it backs them up
// when they cannot move, and before a move that may not finish.
func (s *step) evacuate(v *state.View, key service.Key, host ci.AgentID, now time.Time) {
	data := state.DataOf(v)
	s.wakeAt(now.Add(quickRetry))
	if data.Leaving(host) && v.Host(host).ShortNotice && s.rescue(v, key, host, now) {
		return
	}
	move := &state.StartMove{Key: key, From: host}
	failures := recentMoveFailures(v, key, host, now)
	_, obstacle := data.PlanMove(move)
	if obstacle == nil && len(failures) < quickRetries {
		if len(failures) == 0 || v.Clock().Since(failures[0].FinishedAt, now) >= quickRetry {
			s.ops = append(s.ops, move)
		}
		return
	}
	if data.Leaving(host) {
		s.rescue(v, key, host, now)
	}
}

// recentMoveFailures returns the failed moves of a key that still delay its evacuation, newest first.
func recentMoveFailures(v *state.View, key service.Key, host ci.AgentID, now time.Time) []*service.Transfer {
	return slices.DeleteFunc(state.DataOf(v).TransfersOf(key), func(t *service.Transfer) bool {
		if t.Move == nil || t.Move.From != host || t.State != service.TransferFailed || v.Clock().Since(t.FinishedAt, now) > slowRetry {
			return true
		}
		a := v.Agent(host)
		return a != nil && a.Drain != nil && t.FinishedAt.Before(a.Drain.Since)
	})
}

// MoveObstacle says why a volume does not leave a host that is being evacuated, or returns "".
func MoveObstacle(v *state.View, volume *service.Volume, now time.Time) string {
	data := state.DataOf(v)
	if !volume.Current() || !volume.Created || !data.Evacuates(volume.Agent) || data.Replacing(volume.Key) != nil {
		return ""
	}
	if _, err := data.PlanMove(&state.StartMove{Key: volume.Key, From: volume.Agent}); err != nil {
		return err.Error()
	}
	if failures := recentMoveFailures(v, volume.Key, volume.Agent, now); len(failures) >= quickRetries {
		return failures[0].Error
	}
	return ""
}
