package dispatch

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// firstReportTimeout is how long a host that connects after a restore has for its first report.
const firstReportTimeout = time.Minute

// InstanceSecrets decrypts what hosts need to run services.
type InstanceSecrets interface {
	DeploymentCredentials(ctx context.Context, v *state.View, d *service.Deployment) (*ci.Credentials, error)
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
}

// InstanceHandler serves InstanceService to agents.
func (s *Service) InstanceHandler(secrets InstanceSecrets) (path string, handler http.Handler) {
	opts := append(wire.HandlerOptions(s.cfg.Log), connect.WithReadMaxBytes(maxMessage))
	path, inner := slipwayv1connect.NewInstanceServiceHandler(instanceService{s, secrets}, opts...)
	return path, s.withIdentity(inner)
}

type instanceService struct {
	dispatch *Service
	secrets  InstanceSecrets
}

// WatchInstances streams a host's complete desired state, and then its changes.
func (i instanceService) WatchInstances(ctx context.Context, req *pb.WatchInstancesRequest, out *connect.ServerStream[pb.WatchInstancesResponse]) error {
	s := i.dispatch
	agent, _, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return err
	}
	sub := s.hosts.subscribe()
	defer s.hosts.unsubscribe(sub)
	// An older state would bring back replaced instances and routes.
	for !reached(s.cfg.Store.View(), req.GetSeen()) {
		select {
		case <-ctx.Done():
			return nil
		case <-s.hosts.stopped:
			return ci.Errorf(ci.Unavailable, "this coordinator is stopping")
		case <-time.After(100 * time.Millisecond):
		}
	}
	for opened, withheld := time.Now(), false; ; {
		full, keys := sub.take()
		full = full || withheld
		v := s.cfg.Store.View()
		if err := v.Removed(string(agent.ID)); err != nil {
			return err
		}
		if agent, err = checkSession(v, agent.ID, req.GetIncarnation()); err != nil {
			return err
		}
		var recheck <-chan time.Time
		if withheld = full && s.awaitsReports(v, agent, opened); withheld {
			recheck = time.After(time.Second)
		} else if withheld = full && unknownHost(v, agent); !withheld {
			if err := i.send(ctx, out, v, agent, full, keys); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.hosts.stopped:
			return ci.Errorf(ci.Unavailable, "this coordinator is stopping")
		case <-sub.woken:
		case <-recheck:
		}
	}
}

// awaitsReports reports whether a restored snapshot still lacks the reports that correct it.
// Until then, hosts keep the instances and routes that they have.
func (s *Service) awaitsReports(v *state.View, agent *ci.Agent, opened time.Time) bool {
	until := v.HostsAwaitedUntil()
	return until != 0 && s.cfg.Now() < until || v.HostAwaited(agent.ID) && time.Since(opened) < firstReportTimeout
}

// unknownHost reports whether the state has neither admitted the agent nor any environment. A new
// cluster is in that state until a snapshot is restored, and an empty delta would remove the host's services.
func unknownHost(v *state.View, agent *ci.Agent) bool {
	return v.Node(string(agent.ID)) == nil && v.Host(agent.ID) == nil && len(v.Environments()) == 0
}

func (i instanceService) send(ctx context.Context, out *connect.ServerStream[pb.WatchInstancesResponse], v *state.View, agent *ci.Agent, full bool, keys []service.Key) error {
	delta, err := i.delta(ctx, v, agent, full, keys)
	if err != nil || !full && len(delta.Services) == 0 {
		return err
	}
	data, err := json.Marshal(delta)
	if err != nil {
		return err
	}
	return out.Send(&pb.WatchInstancesResponse{Index: &pb.SetIndex{Epoch: v.Cluster().Epoch, Applied: v.Index()}, Delta: data})
}

// delta describes the given keys, or everything. An agent that hosts nothing learns no routes.
func (i instanceService) delta(ctx context.Context, v *state.View, agent *ci.Agent, full bool, keys []service.Key) (*service.Delta, error) {
	d := &service.Delta{Full: full}
	environments := v.EnvironmentsOf(agent.Pool)
	routed := len(environments) > 0 || len(v.ServicesOn(agent.ID)) > 0
	if full {
		keys = allKeys(v)
	}
	for _, k := range keys {
		e := v.Entry(agent, k, routed)
		i.addCertificates(ctx, v, e.Route, environments)
		if e.Route != nil && e.Route.Egress != nil {
			e.Route.Egress.Endpoints = i.dispatch.resourceEndpoints(v, k)
		}
		for _, a := range e.Assignments {
			i.dispatch.addCloudEnv(a.Env)
		}
		// A host that is not routed is sent only its own instances, and their removal.
		if e.Route != nil || len(e.Assignments)+len(e.DeleteVolumes)+len(e.Marks) > 0 || !full && v.Host(agent.ID) != nil {
			d.Services = append(d.Services, e)
		}
	}
	if !full || !routed {
		return d, nil
	}
	for _, e := range environments {
		ingress := service.Ingress{Name: e.Name, Domain: e.Domain}
		if e.Certificate != nil {
			key, err := i.secrets.Open(ctx, "", service.CertificatePurpose(e.Name), e.Certificate.Key)
			if err != nil {
				return nil, ci.Errorf(ci.Unavailable, "cannot decrypt the TLS key of environment %s: %w", e.Name, err)
			}
			ingress.Certificate, ingress.Key = e.Certificate.Chain, string(key)
		}
		d.Environments = append(d.Environments, ingress)
	}
	for _, h := range v.Hosts() {
		if proxy := proxyOf(v, h); len(proxy.Environments) > 0 {
			d.Proxies = append(d.Proxies, proxy)
		}
	}
	return d, nil
}

func allKeys(v *state.View) (keys []service.Key) {
	for _, s := range v.Services() {
		keys = append(keys, s.Key)
	}
	for _, volume := range v.Volumes() {
		keys = append(keys, volume.Key)
	}
	for _, p := range v.OpenPromotions() { // a host may be resolving its image
		keys = append(keys, p.Key)
	}
	slices.SortFunc(keys, service.Key.Compare)
	return slices.Compact(keys)
}

// proxyOf includes the environments that a host has left while their instances move off it.
func proxyOf(v *state.View, h *service.Host) service.Proxy {
	proxy := service.Proxy{Host: *h}
	for _, e := range v.EnvironmentsOf(v.Agent(h.Agent).Pool) {
		proxy.Environments = append(proxy.Environments, e.Name)
	}
	for _, s := range v.ServicesOn(h.Agent) {
		if !slices.Contains(proxy.Environments, s.Key.Environment) {
			proxy.Environments = append(proxy.Environments, s.Key.Environment)
		}
	}
	return proxy
}

// ReportInstances commits what is new in a report, and names the instances to stop.
func (i instanceService) ReportInstances(ctx context.Context, req *pb.ReportInstancesRequest) (*pb.ReportInstancesResponse, error) {
	s := i.dispatch
	agent, v, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	var report service.Report
	if err := json.Unmarshal(req.GetReport(), &report); err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot decode the report: %w", err)
	}
	if changes, changed := v.News(agent, &report); changed {
		if err := s.propose(ctx, agentActor(agent), &state.ReportHost{Agent: agent.ID, Incarnation: agent.Incarnation, Report: changes}); err != nil {
			return nil, err
		}
	}
	for _, op := range v.Resolutions(agent, &report) {
		if err := s.propose(ctx, agentActor(agent), op); err != nil {
			return nil, err
		}
	}
	res := &pb.ReportInstancesResponse{}
	if len(v.Strays(agent, &report)) == 0 {
		return res, nil
	}
	// A member that lags would take new instances for strays. A proposal returns
	// only once this member has applied it, and so everything before it.
	if err := s.propose(ctx, ci.System, &state.Tick{}); err != nil {
		return nil, err
	}
	for _, id := range s.cfg.Store.View().Strays(agent, &report) {
		res.Stop = append(res.Stop, string(id))
	}
	return res, nil
}

// FetchInstanceCredentials releases a deployment's secrets to an agent that runs one of its instances.
func (i instanceService) FetchInstanceCredentials(ctx context.Context, req *pb.FetchInstanceCredentialsRequest) (*pb.FetchInstanceCredentialsResponse, error) {
	s := i.dispatch
	if _, err := s.caller(ctx); err != nil {
		return nil, err
	}
	// A member that lags could release secrets to an agent that was removed.
	if err := s.cfg.Verify(ctx); err != nil {
		return nil, err
	}
	agent, v, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	key, id := service.ParseKey(req.GetService()), service.InstanceID(req.GetInstance())
	d := v.ResolverDeployment(agent.ID, id)
	if hosted := v.Service(key); hosted != nil {
		if in := hosted.Instance(id); in != nil && in.Agent == agent.ID {
			d = v.Deployment(key, in.Deployment)
		}
	}
	if d == nil {
		return nil, ci.Errorf(ci.Conflict, "agent %s does not run instance %s of %s", agent.Name, req.GetInstance(), key)
	}
	credentials, err := i.secrets.DeploymentCredentials(ctx, v, d)
	if err != nil {
		return nil, err
	}
	return &pb.FetchInstanceCredentialsResponse{Credentials: wire.CredentialsMessage(credentials)}, nil
}
