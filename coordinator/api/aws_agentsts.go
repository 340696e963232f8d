package api

import "context"

// stsWarnings reports that this node cannot issue S3 credentials. Only operators see the cause.
func (a *API) stsWarnings(ctx context.Context) []string {
	if a.cfg.AgentSTSProblem == nil {
		return nil
	}
	err := a.cfg.AgentSTSProblem()
	if err == nil {
		return nil
	}
	what := "coordinator " + a.cfg.Info.Node + " cannot issue S3 credentials to agents, whose uploads wait once their credentials expire"
	if a.cfg.Caller(ctx).Tenant == "" {
		what += ": " + err.Error()
	}
	return []string{what}
}
