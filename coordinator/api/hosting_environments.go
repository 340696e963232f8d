package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/base/reseal"
	"github.com/slipway-ci/slipway/coordinator/hosting/configdiff"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// environmentService serves EnvironmentService.
type environmentService struct{ a *API }

func findEnvironment(v *state.View, name string) (*service.Environment, error) {
	if e := v.Environment(name); e != nil {
		return e, nil
	}
	existing := ""
	if known := environmentOrder(v); len(known) > 0 {
		existing = "; there are " + names(known)
	}
	return nil, ci.FieldErrorf(ci.NotFound, "environment",
		"there is no environment %q%s; an administrator can create it with `slipway env create`", ci.Cut(name, maxName), existing)
}

// environmentOrder returns the environments' names by tier, then by name.
func environmentOrder(v *state.View) (order []string) {
	for _, tier := range []service.Tier{service.TierDevelopment, service.TierStaging, service.TierProduction} {
		for _, e := range v.Environments() {
			if e.Tier == tier {
				order = append(order, e.Name)
			}
		}
	}
	return order
}

// CreateEnvironment creates an environment. Without a tier it is production, so that no policy for production misses it.
func (s environmentService) CreateEnvironment(ctx context.Context, req *pb.CreateEnvironmentRequest) (*pb.CreateEnvironmentResponse, error) {
	if err := service.CheckName("environment", req.GetName()); err != nil {
		return nil, err
	}
	defer s.a.editing.lock("environment", req.GetName())()
	op := &state.PutEnvironment{
		Environment: service.Environment{Name: req.GetName(), Tier: service.TierProduction},
		Create:      !s.replaceable(req.GetName()),
	}
	old := s.a.cfg.Store.View().Environment(req.GetName())
	err := checkNew(req.GetCreateOnly(), old != nil, "environment "+req.GetName())
	if err != nil {
		return nil, err
	}
	if old != nil {
		op.Environment = *old // only the settings that the request names can conflict
	}
	res, err := s.put(ctx, op, req.GetSettings())
	return &pb.CreateEnvironmentResponse{Environment: res.GetEnvironment(), Warnings: res.GetWarnings(), Changed: new(res.GetChanged())}, err
}

// replaceable reports whether name is the implicit environment, with default settings and no services.
// A script that creates an environment of that name on a new fleet must not get a conflict.
func (s environmentService) replaceable(name string) bool {
	v := s.a.cfg.Store.View()
	e := v.Environment(name)
	if name != s.a.cfg.ImplicitEnvironment || e == nil {
		return false
	}
	defaults := e.Tier == service.TierDevelopment && slices.Equal(e.Pools, []string{ci.DefaultPool}) &&
		e.Domain == name+".localhost" && e.Certificate == nil && !e.ExternalTLS &&
		len(e.Roles)+len(e.ServiceRoles) == 0 && e.AWS.Role == ""
	return defaults && !slices.ContainsFunc(v.Services(), func(svc *service.Service) bool { return svc.Key.Environment == name })
}

// UpdateEnvironment changes the settings that the request sets.
func (s environmentService) UpdateEnvironment(ctx context.Context, req *pb.UpdateEnvironmentRequest) (*pb.UpdateEnvironmentResponse, error) {
	defer s.a.editing.lock("environment", req.GetName())()
	v := s.a.cfg.Store.View()
	old, err := findEnvironment(v, req.GetName())
	if err != nil {
		return nil, err
	}
	settings := cmp.Or(req.GetSettings(), &pb.EnvironmentSettings{})
	err = mergeEdit(settings, req.GetBase(), renderEnvironment(v, old, s.a.cfg.Caller(ctx).knows), environmentSettings, "environment "+old.Name)
	if err != nil {
		return nil, err
	}
	return s.put(ctx, &state.PutEnvironment{Environment: *old}, settings)
}

// environmentSettings has no roles, because a request changes only the entries that it names.
func environmentSettings(e *pb.Environment) *pb.EnvironmentSettings {
	return &pb.EnvironmentSettings{
		Tier: new(e.GetTier()), Pools: e.GetPools(), Reserved: new(e.GetReserved()), Domain: new(e.GetDomain()), ExternalTls: new(e.GetExternalTls()),
		AwsRole: new(e.GetAws().GetRole()), AwsRegion: new(e.GetAws().GetRegion()),
	}
}

var roleARN = lazyregexp.New(`^arn:[\w-]{1,20}:iam:[\w-]{0,30}:\d{0,12}:role/[\w+=,.@/-]{1,512}$`)

func (s environmentService) put(ctx context.Context, op *state.PutEnvironment, set *pb.EnvironmentSettings) (*pb.UpdateEnvironmentResponse, error) {
	e, set := &op.Environment, cmp.Or(set, &pb.EnvironmentSettings{})
	if set.GetTier() != "" {
		e.Tier = service.Tier(set.GetTier())
	}
	if len(set.GetPools()) > 0 {
		e.Pools = set.GetPools()
	}
	if set.Reserved != nil {
		e.Reserved = set.GetReserved()
	}
	if set.ExternalTls != nil {
		e.ExternalTLS = set.GetExternalTls()
	}
	if set.Domain != nil {
		e.Domain = set.GetDomain()
	}
	roles := map[ci.TenantID]string{}
	maps.Copy(roles, e.Roles)
	for name, arn := range set.GetRoles() {
		if arn == "" {
			delete(roles, ci.TenantID(name))
			continue
		}
		if s.a.cfg.Store.View().Tenant(ci.TenantID(name)) == nil {
			return nil, ci.FieldErrorf(ci.NotFound, "roles", "there is no tenant %q", name)
		}
		if !roleARN.MatchString(arn) {
			return nil, ci.FieldErrorf(ci.Invalid, "roles", "%q is not the ARN of a role, such as arn:aws:iam::123456789012:role/api", ci.Cut(arn, maxName))
		}
		roles[ci.TenantID(name)] = arn
	}
	e.Roles = roles
	op.LeaveBuckets = set.GetAwsLeaveBuckets()
	if err := s.setAWS(ctx, e, set); err != nil {
		return nil, err
	}
	if set.CertificatePem != nil || set.GetKeyPem() != "" {
		var err error
		if e.Certificate, err = s.certificate(ctx, e.Name, set.GetCertificatePem(), set.GetKeyPem()); err != nil {
			return nil, err
		}
	}
	changed, err := s.a.save(ctx, op)
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	stored, err := findEnvironment(v, e.Name)
	if err != nil {
		return nil, err
	}
	rendered := renderEnvironment(v, stored, s.a.cfg.Caller(ctx).knows)
	return &pb.UpdateEnvironmentResponse{Environment: rendered, Warnings: environmentWarnings(stored, rendered), Changed: changed}, nil
}

func environmentWarnings(e *service.Environment, rendered *pb.Environment) (warnings []string) {
	if len(rendered.GetHosts()) == 0 {
		warnings = append(warnings, fmt.Sprintf("environment %s has no hosts yet: join an agent to pool %s", e.Name, e.Pools[0]))
	}
	warnings = append(warnings, productionWarnings(e)...)
	warnings = append(warnings, accountWarnings(e)...)
	if e.Certificate != nil && !slices.Contains(e.Certificate.Names, "*."+e.Domain) {
		warnings = append(warnings, fmt.Sprintf("the certificate does not cover *.%s; it is valid for %s", e.Domain, names(e.Certificate.Names)))
	}
	return warnings
}

// productionWarnings reports production hosts that also take steps with host access.
func productionWarnings(e *service.Environment) []string {
	if e.Tier != service.TierProduction || !e.HasPool(ci.DefaultPool) {
		return nil
	}
	return []string{fmt.Sprintf("the production environment %s shares the default pool with builds, where a step with host access can reach "+
		"its containers and secrets; give it a pool of its own with `slipway env set %[1]s --pool POOL`", e.Name)}
}

// certificate checks a certificate against its key and seals the key. Without both it returns nil.
func (s environmentService) certificate(ctx context.Context, environment, chain, key string) (*service.Certificate, error) {
	const field, maxPEM = "certificate_pem", 32 << 10
	switch {
	case chain == "" && key == "":
		return nil, nil
	case chain == "" || key == "":
		return nil, ci.FieldErrorf(ci.Invalid, field, "a certificate and its private key must be set together")
	case len(chain) > maxPEM || len(key) > maxPEM:
		return nil, ci.FieldErrorf(ci.Invalid, field, "a certificate chain or key is limited to %d KiB", maxPEM>>10)
	}
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, field, "cannot use the certificate: %s", err)
	}
	if time.Now().After(pair.Leaf.NotAfter) {
		return nil, ci.FieldErrorf(ci.Invalid, field, "the certificate expired on %s", pair.Leaf.NotAfter.Format(time.DateOnly))
	}
	c := &service.Certificate{Names: pair.Leaf.DNSNames, NotAfter: pair.Leaf.NotAfter}
	for _, der := range pair.Certificate { // the file may also hold the key, which must not be stored in plain text
		c.Chain += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	c.Key, err = s.a.cfg.Vault.Seal(ctx, "", service.CertificatePurpose(environment), []byte(key))
	old := s.a.cfg.Store.View().Environment(environment)
	if err == nil && old != nil && old.Certificate != nil {
		reseal.Keep(ctx, s.a.cfg.Vault, "", service.CertificatePurpose(environment), &old.Certificate.Key, &c.Key)
	}
	return c, err
}

func renderEnvironment(v *state.View, e *service.Environment, in func(ci.TenantID) bool) *pb.Environment {
	out := &pb.Environment{
		Name: e.Name, Tier: string(e.Tier), Pools: e.Pools, Reserved: e.Reserved, Domain: e.Domain,
		Roles: map[string]string{}, CreatedAt: timestamppb.New(e.CreatedAt),
	}
	out.ExternalTls = e.ExternalTLS
	if c := e.Certificate; c != nil {
		out.Certificate = &pb.EnvironmentCertificate{Names: c.Names, NotAfter: timestamppb.New(c.NotAfter)}
	}
	for tenant, arn := range e.Roles {
		if in(tenant) {
			out.Roles[string(tenant)] = arn
		}
	}
	renderAWS(out, e, in)
	for _, a := range v.Agents() {
		if !e.HasPool(a.Pool) || a.State == ci.AgentGone || a.Tenant != "" && !in(a.Tenant) {
			continue
		}
		host := &pb.EnvironmentHost{Agent: a.Name, Zone: a.Tags[zoneTag], State: string(a.State)}
		if h := v.Host(a.ID); h != nil {
			host.Ready, host.HttpPort, host.HttpsPort = !a.Away(), int32(h.HTTPPort), int32(h.HTTPSPort)
		}
		out.Hosts = append(out.Hosts, host)
	}
	out.Services = int32(len(servicesIn(v, e.Name, in)))
	return out
}

// servicesIn returns an environment's services by name, without sandboxes.
func servicesIn(v *state.View, environment string, in func(ci.TenantID) bool) []*service.Service {
	return slices.DeleteFunc(v.Services(), func(s *service.Service) bool {
		return s.Key.Resource() != "" || s.Key.Environment != environment || s.Key.Sandbox != "" || !in(s.Tenant)
	})
}

// ListEnvironments lists environments by tier, then by name.
func (s environmentService) ListEnvironments(ctx context.Context, _ *pb.ListEnvironmentsRequest) (*pb.ListEnvironmentsResponse, error) {
	v, res := s.a.cfg.Store.View(), &pb.ListEnvironmentsResponse{}
	for _, name := range environmentOrder(v) {
		res.Environments = append(res.Environments, renderEnvironment(v, v.Environment(name), s.a.cfg.Caller(ctx).knows))
	}
	return res, nil
}

// GetEnvironment returns an environment and the caller's services in it.
func (s environmentService) GetEnvironment(ctx context.Context, req *pb.GetEnvironmentRequest) (*pb.GetEnvironmentResponse, error) {
	in, err := s.a.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	e, err := findEnvironment(v, req.GetName())
	if err != nil {
		return nil, err
	}
	res := &pb.GetEnvironmentResponse{Environment: renderEnvironment(v, e, in)}
	for _, svc := range servicesIn(v, e.Name, in) {
		res.Services = append(res.Services, renderService(v, svc))
	}
	for _, t := range v.Tenants() {
		if in(t.ID) {
			res.Unguarded = append(res.Unguarded, v.UnguardedServices(t.ID, e.Name, nil)...)
		}
	}
	return res, nil
}

// DiffEnvironments compares what the caller's services run in two environments.
func (s environmentService) DiffEnvironments(ctx context.Context, req *pb.DiffEnvironmentsRequest) (*pb.DiffEnvironmentsResponse, error) {
	v := s.a.cfg.Store.View()
	in, err := s.a.tenantScope(ctx, req.GetTenant())
	if err == nil && req.GetService() != "" {
		_, _, err = s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	}
	if err != nil {
		return nil, err
	}
	sides := map[string][2][]configdiff.Entry{}
	for i, name := range []string{req.GetFrom(), req.GetTo()} {
		if _, err := findEnvironment(v, name); err != nil {
			return nil, err
		}
		for _, svc := range servicesIn(v, name, in) {
			if d := v.Deployment(svc.Key, svc.Current); d != nil && cmp.Or(req.GetService(), svc.Key.Service) == svc.Key.Service {
				scaled, pair := *d, sides[svc.Key.Service]
				scaled.Config.Replicas = svc.Replicas(d)
				pair[i] = configdiff.Compared(v.Release(scaled.Release), &scaled, false)
				sides[svc.Key.Service] = pair
			}
		}
	}
	res := &pb.DiffEnvironmentsResponse{}
	for _, name := range slices.Sorted(maps.Keys(sides)) {
		switch diff, pair := (&pb.ServiceDiff{Service: name}), sides[name]; {
		case pair[0] == nil:
			diff.OnlyIn, res.Services = req.GetTo(), append(res.Services, diff)
		case pair[1] == nil:
			diff.OnlyIn, res.Services = req.GetFrom(), append(res.Services, diff)
		default:
			if diff.Changes = renderConfigChanges(configdiff.Diff(pair[0], pair[1])); len(diff.GetChanges()) > 0 {
				res.Services = append(res.Services, diff)
			}
		}
	}
	return res, nil
}

// RemoveEnvironment removes an environment that has no services or volumes.
func (s environmentService) RemoveEnvironment(ctx context.Context, req *pb.RemoveEnvironmentRequest) (*pb.RemoveEnvironmentResponse, error) {
	defer s.a.editing.lock("environment", req.GetName())()
	if _, err := findEnvironment(s.a.cfg.Store.View(), req.GetName()); err != nil {
		return nil, err
	}
	return &pb.RemoveEnvironmentResponse{}, s.a.propose(ctx, "", &state.RemoveEnvironment{Environment: req.GetName()})
}
