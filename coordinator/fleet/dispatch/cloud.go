package dispatch

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// cloudAuditInterval is how often the renewal of unchanged cloud credentials is audited.
const cloudAuditInterval = 24 * time.Hour

// Cloud gives services their cloud identity.
type Cloud interface {
	Issue(ctx context.Context, a service.CloudAccess) (*service.CloudCredentials, error)
	// AddEnv adds the variables that depend on the coordinator's store.
	AddEnv(env map[string]string)
}

func (s *Service) addCloudEnv(env map[string]string) {
	if s.cfg.Cloud != nil {
		s.cfg.Cloud.AddEnv(env)
	}
}

// FetchCloudCredentials issues a service's credentials to an agent that runs one of its instances or steps.
func (i instanceService) FetchCloudCredentials(ctx context.Context, req *pb.FetchCloudCredentialsRequest) (*pb.FetchCloudCredentialsResponse, error) {
	s := i.dispatch
	if _, err := s.caller(ctx); err != nil {
		return nil, err
	}
	if s.cfg.Cloud == nil {
		return nil, ci.Errorf(ci.Unsupported, "this coordinator issues no cloud credentials")
	}
	// A member that lags could serve an agent that was removed, or a role that was unbound.
	if err := s.cfg.Verify(ctx); err != nil {
		return nil, err
	}
	agent, v, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	key := service.ParseKey(req.GetService())
	if !runsService(v, agent.ID, key) {
		return nil, ci.Errorf(ci.Conflict, "agent %s runs no instance or step of %s", agent.Name, ci.Cut(key.String(), service.MaxMessage))
	}
	access := v.CloudAccess(key)
	credentials, err := s.cfg.Cloud.Issue(ctx, access)
	if err != nil {
		return nil, err
	}
	if grant := (cloudGrant{agent.ID, key, access.Digest()}); !s.cloudAudits.recent(grant) {
		if err := s.propose(ctx, agentActor(agent), &state.AuditCloudAccess{Access: access}); err != nil {
			return nil, err
		}
		s.cloudAudits.add(grant)
	}
	data, err := json.Marshal(credentials)
	return &pb.FetchCloudCredentialsResponse{Credentials: data}, err
}

func runsService(v *state.View, agent ci.AgentID, key service.Key) bool {
	if s := v.Service(key); s != nil && slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return in.Agent == agent }) {
		return true
	}
	return slices.ContainsFunc(v.AttemptsOf(agent), func(ref state.AttemptRef) bool {
		_, at := resolveAttempt(v, ref)
		return at != nil && at.Target != nil && state.TargetKey(at.Target) == key
	})
}

type cloudGrant struct {
	agent  ci.AgentID
	key    service.Key
	access string
}

// cloudAudits remembers which grants this coordinator has audited.
type cloudAudits struct {
	mu sync.Mutex
	at map[cloudGrant]time.Time
}

func (a *cloudAudits) recent(g cloudGrant) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(a.at[g]) < cloudAuditInterval
}

func (a *cloudAudits) add(g cloudGrant) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.at == nil {
		a.at = map[cloudGrant]time.Time{}
	}
	maps.DeleteFunc(a.at, func(_ cloudGrant, at time.Time) bool { return time.Since(at) >= cloudAuditInterval })
	a.at[g] = time.Now()
}
