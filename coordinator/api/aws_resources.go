package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const defaultResourceLimit = 10

// Templates checks the templates of resource types.
type Templates interface {
	// Read returns the type that a template describes. An empty template is the one shipped under that name.
	Read(ctx context.Context, name, template string, fixed map[string]string) (*service.ResourceType, error)
}

// resourceService serves ResourceService.
type resourceService struct{ a *API }

// PublishResourceType creates or replaces a resource type.
func (s resourceService) PublishResourceType(ctx context.Context, req *pb.PublishResourceTypeRequest) (*pb.PublishResourceTypeResponse, error) {
	if err := service.CheckName("resource type", req.GetName()); err != nil {
		return nil, err
	}
	fixed, fixedIn, err := splitFixed(req.GetSet())
	if err != nil {
		return nil, err
	}
	t, err := s.a.cfg.Templates.Read(ctx, req.GetName(), req.GetTemplate(), fixed)
	if err != nil {
		return nil, err
	}
	t.FixedIn = fixedIn
	t.Name, t.Limit = req.GetName(), int(cmp.Or(req.GetLimit(), defaultResourceLimit))
	for _, tenant := range req.GetTenants() {
		t.Tenants = append(t.Tenants, ci.TenantID(tenant))
	}
	changed, err := s.a.save(ctx, &state.PublishResourceType{Type: *t})
	if err != nil {
		return nil, err
	}
	return &pb.PublishResourceTypeResponse{
		Type: renderResourceType(cmp.Or(state.StacksOf(s.a.cfg.Store.View()).Type(t.Name), t), true), Changed: changed,
	}, nil
}

// splitFixed separates the values for all environments from those with a key ENVIRONMENT:NAME.
func splitFixed(set map[string]string) (fixed map[string]string, fixedIn map[string]map[string]string, err error) {
	fixed = maps.Clone(set)
	for _, key := range slices.Sorted(maps.Keys(set)) {
		environment, name, scoped := strings.Cut(key, ":")
		if !scoped {
			continue
		}
		_, hasDefault := set[name]
		if !hasDefault || strings.Contains(name, ":") {
			return nil, nil, ci.FieldErrorf(ci.Invalid, "set", "%s replaces a value in one environment; also pass --set %s=VALUE for the others",
				ci.Cut(key, 2*maxName), ci.Cut(name, maxName))
		}
		if fixedIn == nil {
			fixedIn = map[string]map[string]string{}
		}
		if fixedIn[environment] == nil {
			fixedIn[environment] = map[string]string{}
		}
		fixedIn[environment][name] = set[key]
		delete(fixed, key)
	}
	return fixed, fixedIn, nil
}

// RemoveResourceType withdraws a resource type.
func (s resourceService) RemoveResourceType(ctx context.Context, req *pb.RemoveResourceTypeRequest) (*pb.RemoveResourceTypeResponse, error) {
	return &pb.RemoveResourceTypeResponse{}, s.a.propose(ctx, "", &state.RemoveResourceType{Type: req.GetName()})
}

// ListResourceTypes lists the types that the caller's tenants may use.
func (s resourceService) ListResourceTypes(ctx context.Context, req *pb.ListResourceTypesRequest) (*pb.ListResourceTypesResponse, error) {
	in, err := s.a.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	res := &pb.ListResourceTypesResponse{}
	for _, t := range state.StacksOf(s.a.cfg.Store.View()).Types() {
		if len(t.Tenants) == 0 || slices.ContainsFunc(t.Tenants, in) {
			res.Types = append(res.Types, renderResourceType(t, s.a.cfg.Caller(ctx).roleIn("") == ci.RoleAdmin))
		}
	}
	return res, nil
}

func renderResourceType(t *service.ResourceType, admin bool) *pb.ResourceType {
	out := &pb.ResourceType{
		Name: t.Name, Description: t.Description, Outputs: t.Outputs, Limit: int32(t.Limit), PublishedAt: timestamppb.New(t.PublishedAt),
	}
	for _, p := range t.Params {
		out.Params = append(out.Params, &pb.ResourceParameter{
			Name: p.Name, Description: p.Description, Default: p.Default, Values: p.Values, Min: p.Min, Max: p.Max,
		})
	}
	for _, g := range t.Policy {
		out.Actions = append(out.Actions, g.Actions...)
	}
	if admin {
		out.Set, out.Template = maps.Clone(t.Fixed), t.Template
		for environment, values := range t.FixedIn {
			for name, value := range values {
				out.Set[environment+":"+name] = value
			}
		}
		for _, tenant := range t.Tenants {
			out.Tenants = append(out.Tenants, string(tenant))
		}
	}
	return out
}

// ListResources lists the stacks of the caller's tenants.
func (s resourceService) ListResources(ctx context.Context, req *pb.ListResourcesRequest) (*pb.ListResourcesResponse, error) {
	in, err := s.a.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	res, stacks := &pb.ListResourcesResponse{}, state.StacksOf(s.a.cfg.Store.View())
	for _, stack := range stacks.All() {
		k := stack.Key
		if !in(k.Tenant) || cmp.Or(req.GetEnvironment(), k.Environment) != k.Environment || cmp.Or(req.GetService(), k.Service) != k.Service {
			continue
		}
		r := &pb.Resource{
			Path: k.String(), Tenant: string(k.Tenant), Environment: k.Environment, Service: k.Service, Sandboxes: k.Sandboxes, Name: k.Resource,
			Type: stack.Type, State: stack.State(), Error: valid(stack.Error), Stack: stack.Name, StackStatus: stack.Status, Params: stack.Params,
			Variables: map[string]string{}, Used: len(stacks.Users(k)) > 0, UpdatedAt: timestamppb.New(stack.UpdatedAt),
			AwsAccount: stack.Location.Account, AwsRegion: stack.Location.Region,
		}
		for output, value := range stack.Outputs {
			r.Variables[service.OutputVariable(k.Resource, output)] = valid(value)
		}
		res.Resources = append(res.Resources, r)
	}
	slices.SortFunc(res.Resources, func(a, b *pb.Resource) int { return strings.Compare(a.GetPath(), b.GetPath()) })
	return res, nil
}

// RemoveResource deletes a stack that no service uses.
func (s resourceService) RemoveResource(ctx context.Context, req *pb.RemoveResourceRequest) (*pb.RemoveResourceResponse, error) {
	in, err := s.a.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(state.StacksOf(s.a.cfg.Store.View()).All(), func(stack *service.Stack) bool {
		return !in(stack.Key.Tenant) || stack.Key.String() != req.GetPath()
	})
	switch len(found) {
	case 0:
		return nil, ci.FieldErrorf(ci.NotFound, "path", "there is no resource %q; see `slipway resource ls`", ci.Cut(req.GetPath(), 4*maxName))
	case 1:
		return &pb.RemoveResourceResponse{}, s.a.propose(ctx, "", &state.DeleteStack{Key: found[0].Key})
	}
	return nil, ci.FieldErrorf(ci.Invalid, "tenant", "several tenants have a resource %s; choose one with --tenant", req.GetPath())
}
