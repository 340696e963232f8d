package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[RecordMissingDependencies](6) }

// MaxMissingDependencies bounds service.Service.MissingDependencies.
const MaxMissingDependencies = 20

// RecordMissingDependencies replaces the list of what a service depends on and its environment
// no longer runs, and announces the difference. Repeating it changes nothing.
type RecordMissingDependencies struct {
	Key     service.Key
	Missing []service.MissingDependency `json:",omitempty"`
}

// Name returns "service.dependencies".
func (*RecordMissingDependencies) Name() string { return "service.dependencies" }

func (o *RecordMissingDependencies) apply(x *tx) error {
	if len(o.Missing) > MaxMissingDependencies {
		return ci.Errorf(ci.Invalid, "cannot record %d missing dependencies of %s", len(o.Missing), o.Key)
	}
	old, ok := x.t.services.get(o.Key)
	if !ok || slices.Equal(old.MissingDependencies, o.Missing) {
		return nil
	}
	s := editService(old)
	s.MissingDependencies = o.Missing
	x.putService(s)
	x.announceDependencies(o.Key, ci.NotifyDependencyMissing, o.Missing, old.MissingDependencies)
	x.announceDependencies(o.Key, ci.NotifyDependencyRestored, old.MissingDependencies, o.Missing)
	return nil
}

// announceDependencies announces the entries of list that except lacks, in one event for each service that they name.
func (x *tx) announceDependencies(k service.Key, kind ci.NotifyEvent, list, except []service.MissingDependency) {
	var providers []string
	lines := map[string][]string{}
	for _, d := range list {
		if slices.ContainsFunc(except, func(other service.MissingDependency) bool { return other.ID == d.ID }) {
			continue
		}
		if lines[d.Service] == nil {
			providers = append(providers, d.Service)
		}
		lines[d.Service] = append(lines[d.Service], fmt.Sprintf("%s depends on %s", d.Of, d.On))
	}
	for _, provider := range providers {
		x.notifyService(k, kind, provider, strings.Join(lines[provider], "; "))
	}
}
