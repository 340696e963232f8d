package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// policyService serves PolicyService.
type policyService struct{ api *API }

// owner returns the tenant whose policies a request changes, or "" for the cluster.
func (s policyService) owner(ctx context.Context, tenant string, cluster bool) (ci.TenantID, error) {
	clusterWide := s.api.cfg.Caller(ctx).sees("")
	switch {
	case cluster && !clusterWide:
		return "", ci.Errorf(ci.Forbidden, "only a cluster administrator can change the cluster's policies")
	case cluster, tenant == "" && clusterWide:
		return "", nil
	}
	t, err := s.api.tenant(ctx, tenant)
	if err != nil {
		return "", err
	}
	return t.ID, nil
}

// parse validates a request's file, and returns its policy with the owner, and its warnings.
func (s policyService) parse(ctx context.Context, req *pb.ApplyPolicyRequest) (*policy.Policy, spec.Problems, error) {
	owner, err := s.owner(ctx, req.GetTenant(), req.GetCluster())
	if err != nil {
		return nil, nil, err
	}
	names := selectableNames(s.api.cfg.Store.View(), owner)
	p, problems := spec.ParsePolicy([]byte(req.GetText()), ci.Cut(cmp.Or(req.GetFile(), "policy.yaml"), spec.MaxName), &names)
	if p == nil {
		errs := problems.Errors()
		return nil, nil, wire.WithProblems(ci.Errorf(ci.Invalid, "cannot use this policy:\n%s", ci.Cut(errs.Error(), maxText)), messages(problems))
	}
	if p.Tenant = owner; owner != "" && !p.Covers(owner) {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "tenant", "a policy of tenant %s covers only that tenant, which applies.tenant excludes", owner)
	}
	return p, problems, nil
}

// ApplyPolicy validates and stores a policy file.
func (s policyService) ApplyPolicy(ctx context.Context, req *pb.ApplyPolicyRequest) (*pb.ApplyPolicyResponse, error) {
	p, problems, err := s.parse(ctx, req)
	if err != nil {
		return nil, err
	}
	owner := p.Tenant
	unlock := sync.OnceFunc(s.api.editing.lock("policy", string(owner), p.Name))
	defer unlock()
	current := s.api.cfg.Store.View().Policy(owner, p.Name)
	err = checkPolicyEdit(req, p, current)
	if err != nil {
		return nil, err
	}
	res := &pb.ApplyPolicyResponse{Warnings: messages(problems), Changed: current == nil || current.Text != req.GetText()}
	res.Warnings = append(res.Warnings, unguardedWarnings(s.api.cfg.Store.View(), p, req.GetFile())...)
	res.Warnings = append(res.Warnings, egressWarnings(s.api.cfg.Store.View(), p, req.GetFile())...)
	trial := s.api.copyState()
	err = s.api.onCopy(trial).propose(ctx, "", &state.ApplyPolicy{Policy: *p, Text: req.GetText()})
	if err != nil {
		return nil, err
	}
	visible := s.api.cfg.Caller(ctx).knows
	if req.GetDryRun() {
		unlock() // the effects may wait for a forge
		res.Effects = renderDependents(trial.Effects(ctx, visible))
		res.Policy = renderPolicy(&policy.Revision{Policy: p, Text: req.GetText()})
		return res, nil
	}
	if err := s.api.propose(ctx, "", &state.ApplyPolicy{Policy: *p, Text: req.GetText()}); err != nil {
		return nil, err
	}
	stored := s.api.cfg.Store.View().Policy(owner, p.Name)
	unlock()
	if stored == nil {
		return nil, ci.Errorf(ci.Conflict, "policy %s was stored and has since been removed", p.Name)
	}
	res.Policy = renderPolicy(stored)
	if res.GetChanged() { // after the policy is stored, so that a slow forge cannot delay a freeze
		res.Effects = renderDependents(trial.Effects(ctx, visible))
	}
	return res, nil
}

// checkPolicyEdit enforces create_only and base.
func checkPolicyEdit(req *pb.ApplyPolicyRequest, p *policy.Policy, stored *policy.Revision) error {
	base := req.GetBase()
	if base != nil && base.GetName() != p.Name {
		return ci.FieldErrorf(ci.Invalid, "text", "an edit cannot rename policy %s; add %s, and then remove %[1]s", ci.Cut(base.GetName(), maxLabel), p.Name)
	}
	var current *pb.Policy
	if stored != nil {
		current = renderPolicy(stored)
	}
	textOf := func(m *pb.Policy) *pb.Policy { return &pb.Policy{Text: m.GetText()} }
	what := "policy " + p.Name
	return cmp.Or(checkNew(req.GetCreateOnly(), stored != nil, what), checkUnchanged(base, current, textOf, what))
}

// selectableNames returns what the files of a tenant can select, or with "" those of the cluster.
// A tenant gets no name of another tenant.
func selectableNames(v *state.View, owner ci.TenantID) spec.Names {
	names := spec.Names{Environments: map[string]service.Tier{}}
	for _, e := range v.Environments() {
		names.Environments[e.Name] = e.Tier
	}
	for _, t := range v.Tenants() {
		if owner != "" && t.ID != owner {
			continue
		}
		names.Tenants, names.Services = append(names.Tenants, string(t.ID)), append(names.Services, v.ServiceNames(t.ID)...)
		for _, r := range v.ReposOf(t.ID) {
			names.Repos = append(names.Repos, strings.ToLower(r.Name))
		}
	}
	slices.Sort(names.Repos)
	names.Repos = slices.Compact(names.Repos)
	return names
}

// tenants returns the named tenant, or all whose policies the caller may read.
func (s policyService) tenants(ctx context.Context, name string) (ids []ci.TenantID, _ error) {
	if name != "" {
		t, err := s.api.tenant(ctx, name)
		if err != nil {
			return nil, err
		}
		return []ci.TenantID{t.ID}, nil
	}
	for _, t := range s.api.cfg.Store.View().Tenants() {
		if s.api.cfg.Caller(ctx).sees(t.ID) {
			ids = append(ids, t.ID)
		}
	}
	return ids, nil
}

// ListPolicies lists the current policies.
func (s policyService) ListPolicies(ctx context.Context, req *pb.ListPoliciesRequest) (*pb.ListPoliciesResponse, error) {
	tenants, err := s.tenants(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v, res := s.api.cfg.Store.View(), &pb.ListPoliciesResponse{}
	all := req.GetTenant() == "" && s.api.cfg.Caller(ctx).sees("")
	for _, owner := range append([]ci.TenantID{""}, tenants...) {
		for _, r := range v.OwnPolicies(owner) {
			if all || slices.ContainsFunc(tenants, r.Policy.Covers) {
				res.Policies = append(res.Policies, renderPolicy(r))
			}
		}
	}
	return res, nil
}

// GetPolicy returns one version of a policy.
func (s policyService) GetPolicy(ctx context.Context, req *pb.GetPolicyRequest) (*pb.GetPolicyResponse, error) {
	tenants, err := s.tenants(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v, name, clusterWide := s.api.cfg.Store.View(), req.GetName(), s.api.cfg.Caller(ctx).sees("")
	versions := slices.DeleteFunc(v.PolicyVersions("", name), func(r *policy.Revision) bool {
		return !clusterWide && !slices.ContainsFunc(tenants, r.Policy.Covers)
	})
	if !req.GetCluster() && (req.GetTenant() != "" || !clusterWide || len(versions) == 0) {
		owners := slices.DeleteFunc(tenants, func(t ci.TenantID) bool {
			return len(v.PolicyVersions(t, name)) == 0 || v.Policy(t, name) == nil && len(versions) > 0
		})
		if len(owners) > 1 {
			return nil, ci.FieldErrorf(ci.Invalid, "tenant", "several tenants have a policy %q; name one with --tenant", name)
		}
		if len(owners) == 1 {
			versions = v.PolicyVersions(owners[0], name)
		}
	}
	if !slices.ContainsFunc(versions, func(r *policy.Revision) bool { return !r.Removed }) {
		return nil, ci.FieldErrorf(ci.NotFound, "name", "there is no policy %q; `slipway policy ls` lists them", ci.Cut(name, 100))
	}
	res, want := &pb.GetPolicyResponse{}, cmp.Or(int(req.GetVersion()), versions[len(versions)-1].Policy.Version)
	for _, r := range slices.Backward(versions) {
		if r.Policy.Version == want {
			res.Policy = renderPolicy(r)
		}
		brief := renderPolicy(r)
		brief.Text = ""
		res.History = append(res.History, brief)
	}
	if res.GetPolicy() == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "version", "policy %s has no stored version %d", name, want)
	}
	return res, nil
}

// RemovePolicy removes a policy.
func (s policyService) RemovePolicy(ctx context.Context, req *pb.RemovePolicyRequest) (*pb.RemovePolicyResponse, error) {
	owner, err := s.owner(ctx, req.GetTenant(), req.GetCluster())
	if err != nil {
		return nil, err
	}
	v, name := s.api.cfg.Store.View(), ci.Cut(req.GetName(), 100)
	if r := v.Policy("", name); owner != "" && r != nil && r.Policy.Covers(owner) && v.Policy(owner, name) == nil {
		return nil, ci.Errorf(ci.Forbidden, "%s is a cluster policy; a cluster administrator can remove it with --cluster", name)
	}
	defer s.api.editing.lock("policy", string(owner), name)()
	return &pb.RemovePolicyResponse{}, s.api.propose(ctx, "", &state.RemovePolicy{Tenant: owner, Policy: name})
}

func renderPolicy(r *policy.Revision) *pb.Policy {
	p := r.Policy
	out := &pb.Policy{Name: p.Name, Tenant: string(p.Tenant), Version: int32(p.Version), Description: p.Description, Text: r.Text, Removed: r.Removed}
	if !r.At.IsZero() {
		out.AppliedBy, out.AppliedAt = r.By.String(), timestamppb.New(r.At)
	}
	var scope []string
	for _, s := range []struct {
		key      string
		patterns []string
	}{
		{"tenant", p.Applies.Tenants},
		{"tier", p.Applies.Tiers},
		{"environment", p.Applies.Environments},
		{"service", p.Applies.Services},
		{"repo", p.Applies.Repos},
		{"branch", p.Applies.Branches},
	} {
		if len(s.patterns) > 0 {
			scope = append(scope, s.key+" "+strings.Join(s.patterns, ", "))
		}
	}
	if !r.Removed {
		out.Applies = cmp.Or(strings.Join(scope, "; "), "everywhere")
	}
	if p.Review != nil {
		out.Sections = append(out.Sections, "review")
	}
	if p.Promote != nil {
		out.Sections = append(out.Sections, "promote")
	}
	if p.BreakGlass != nil {
		out.Sections = append(out.Sections, "break_glass")
	}
	if p.Egress != nil {
		out.Sections = append(out.Sections, "egress")
	}
	return out
}

func renderVerdict(v policy.Verdict) *pb.Verdict {
	out := &pb.Verdict{Open: v.Open(), Policies: v.Policies}
	for _, c := range v.Conditions {
		m := &pb.Condition{Gate: string(c.Gate), Met: c.Met, Waived: c.Waived, Why: valid(c.Why), Source: c.Source, Remedy: valid(c.Remedy)}
		m.Warning = c.Warning
		m.Unreadable = c.Unreadable
		for _, link := range []policy.Link{c.Of, c.On} {
			if link.URL != "" {
				m.Links = append(m.Links, &pb.ConditionLink{Text: valid(link.Text), Url: valid(link.URL)})
			}
		}
		if !c.Changes.IsZero() {
			m.ChangesAt = timestamppb.New(c.Changes)
		}
		out.Conditions = append(out.Conditions, m)
	}
	return out
}

// maxUnguardedWarnings bounds the warnings of a policy that covers many tenants.
const maxUnguardedWarnings = 50

// unguardedWarnings lists the services that a policy leaves without gates beside guarded ones, in the environments that it selects.
func unguardedWarnings(v *state.View, p *policy.Policy, file string) (warnings []*pb.Problem) {
	for _, e := range v.Environments() {
		if p.Promote == nil || !policy.Matches(p.Applies.Tiers, string(e.Tier)) || !policy.Matches(p.Applies.Environments, e.Name) {
			continue
		}
		for _, t := range v.Tenants() {
			if !p.Covers(t.ID) || len(warnings) == maxUnguardedWarnings {
				continue
			}
			if open := v.UnguardedServices(t.ID, e.Name, p); len(open) > 0 {
				warnings = append(warnings, &pb.Problem{
					File: ci.Cut(cmp.Or(file, "policy.yaml"), spec.MaxName), Severity: string(spec.Warning), Code: "unguarded_services",
					Message: fmt.Sprintf("tenant %s has unguarded services beside guarded ones in %s: %s", t.ID, e.Name, strings.Join(open, ", ")),
					Hint:    "one member can change them; widen applies.service to guard them",
				})
			}
		}
	}
	return warnings
}
