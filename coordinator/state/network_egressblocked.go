package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// blockedResolution is the number of seconds after which a destination that is still blocked is recorded again.
// It bounds the log entries that a service can cause.
const blockedResolution = 60

// blockedNews returns the reported connections that would change their services. A host can report on those of its environments.
func blockedNews(v *View, a *ci.Agent, reports []service.BlockedReport) (news []service.BlockedReport) {
	for _, report := range reports {
		s, env := v.Service(report.Key), v.Environment(report.Key.Environment)
		if s == nil || env == nil || !env.HasPool(a.Pool) {
			continue
		}
		recent := slices.Clone(report.Connections[:min(len(report.Connections), service.MaxBlocked)])
		recent = slices.DeleteFunc(recent, func(c service.BlockedConnection) bool { return !isBlockedNews(s, c) })
		if len(recent) > 0 {
			news = append(news, service.BlockedReport{Key: report.Key, Connections: recent})
		}
	}
	return news
}

func isBlockedNews(s *service.Service, c service.BlockedConnection) bool {
	valid := len(c.To.Ranges()) == 1 && slices.Contains([]string{"", "tcp", "udp"}, c.To.Protocol)
	if !valid {
		return false
	}
	i := slices.IndexFunc(s.Blocked, func(known service.BlockedConnection) bool { return known.To == c.To })
	if i < 0 && len(s.Blocked) < service.MaxBlocked {
		return true
	}
	if i < 0 {
		i = len(s.Blocked) - 1
	}
	return c.At > s.Blocked[i].At+blockedResolution
}

func (x *tx) reportBlocked(a *ci.Agent, report service.BlockedReport) {
	s := editService(x.view().Service(report.Key))
	blocked := slices.Clone(s.Blocked)
	for _, c := range report.Connections {
		c.Agent = a.Name
		blocked = slices.DeleteFunc(blocked, func(known service.BlockedConnection) bool { return known.To == c.To })
		blocked = append(blocked, c)
	}
	slices.SortStableFunc(blocked, func(a, b service.BlockedConnection) int { return cmp.Compare(b.At, a.At) })
	s.Blocked = blocked[:min(len(blocked), service.MaxBlocked)]
	x.putService(s)
}
