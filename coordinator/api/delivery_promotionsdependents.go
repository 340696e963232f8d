package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// These bound how long a slow forge delays a plan or a rollback's answer, and each promotion of a list.
const (
	planDependentsTimeout   = 15 * time.Second
	listedDependentsTimeout = 3 * time.Second
)

// brokenBy describes the services that depend on a pull request which a release would remove from a key.
func (a *API) brokenBy(ctx context.Context, v *state.View, k service.Key, release string) []string {
	ctx, cancel := context.WithTimeout(ctx, planDependentsTimeout)
	defer cancel()
	return describeDependents(v, k, a.cfg.Pipelines.Dependents(ctx, v, k, release), a.cfg.Caller(ctx).knows)
}

// promotionDependents returns Promotion.dependents.
func (a *API) promotionDependents(ctx context.Context, v *state.View, p *promotion.Promotion) []string {
	s := v.Service(p.Key)
	if s == nil || p.Key.Sandbox != "" {
		return nil
	}
	current := v.Deployment(p.Key, s.Current)
	switch {
	case current != nil && current.ID == p.ID:
		return describeDependents(v, p.Key, recordedDependents(v, p.Key), a.cfg.Caller(ctx).knows)
	case p.State.Final():
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listedDependentsTimeout)
	defer cancel()
	return a.brokenBy(ctx, v, p.Key, p.Release)
}

func recordedDependents(v *state.View, k service.Key) (list []pipeline.Dependent) {
	for _, s := range v.Services() {
		for _, d := range s.MissingDependencies {
			if s.Key.Environment == k.Environment && d.Service == k.Service {
				list = append(list, pipeline.Dependent{Key: s.Key, Tenant: s.Tenant, Of: d.Of, On: d.On})
			}
		}
	}
	return list
}

// describeDependents returns one line for each service. For a tenant that the caller does not know, it leaves out
// the pull request, and also the service's name unless the service at k allows its calls, and so has named it.
func describeDependents(v *state.View, k service.Key, list []pipeline.Dependent, knows func(ci.TenantID) bool) (lines []string) {
	var services []pipeline.Dependent
	lost := map[service.Key][]string{}
	for _, d := range list {
		if !slices.ContainsFunc(services, func(other pipeline.Dependent) bool { return other.Key == d.Key }) {
			services = append(services, d)
		}
		text := d.On
		if knows(d.Tenant) {
			text += " (for " + d.Of + ")"
		}
		if !d.Unknown && !slices.Contains(lost[d.Key], text) {
			lost[d.Key] = append(lost[d.Key], text)
		}
	}
	for _, d := range services {
		name := "a service of another tenant"
		callee, caller := v.Route(k), v.Route(d.Key)
		allowed := callee != nil && caller != nil && callee.Allows(caller)
		if knows(d.Tenant) || allowed {
			name = "service " + d.Key.Service
		}
		line := fmt.Sprintf("%s depends on %s, which this release of %s lacks", name, strings.Join(lost[d.Key], ", "), k.Service)
		if len(lost[d.Key]) == 0 {
			line = fmt.Sprintf("%s may depend on a change that this release of %s lacks: a repository cannot be read", name, k.Service)
		}
		lines = append(lines, line)
	}
	return lines
}

// dependencies names what the serving deployment depends on and its environment no longer runs.
func (w *serviceWarnings) dependencies(s *service.Service) {
	for _, d := range s.MissingDependencies {
		w.add("dependency_missing", "service %s no longer runs %s, which %s depends on", d.Service, d.On, d.Of)
	}
}

// missingDependencies reports the pull requests that a service depends on, and that a rollback or a revert has removed.
func missingDependencies(v *state.View, k service.Key) []pipeline.Attention {
	s := v.Service(k)
	if s == nil || s.Current == 0 || s.Removing || len(s.MissingDependencies) == 0 {
		return nil
	}
	var warnings serviceWarnings
	warnings.dependencies(s)
	return []pipeline.Attention{{
		Kind: "dependency", Failure: true, Release: v.Release(v.Deployment(k, s.Current).Release).Name(),
		Title:   fmt.Sprintf("%s lacks a change that it depends on in %s", k.Service, k.Environment),
		Detail:  strings.Join(warnings.texts(), "; "),
		Remedy:  "a member can roll back, ask the other team to restore the change, or remove the Depends-On line",
		Actions: []pipeline.Action{pipeline.RollbackAction(v, k, false)},
	}}
}
