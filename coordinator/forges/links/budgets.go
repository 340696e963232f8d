package links

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
)

// Budgets returns the rate limits that forges have reported to this coordinator. It sends no request.
func (s *Service) Budgets() (budgets []ratelimit.Budget) {
	for _, r := range s.cfg.Store.View().Repos() {
		s.mu.Lock()
		opened := s.opened[r.Forge]
		s.mu.Unlock()
		if opened == nil {
			continue
		}
		reporter, ok := opened.Hosted.(ratelimit.Reporter)
		if !ok {
			continue
		}
		b, known := reporter.Budget(r.Name)
		if !known {
			continue
		}
		b.Forge = r.Forge
		i := slices.IndexFunc(budgets, func(other ratelimit.Budget) bool { return other.Forge == b.Forge && other.Account == b.Account })
		if i < 0 {
			i = len(budgets)
			budgets = append(budgets, b)
		}
		budgets[i].Links = append(budgets[i].Links, r.ID)
	}
	return budgets
}
