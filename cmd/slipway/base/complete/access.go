package complete

import (
	"slices"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func contexts(*request) []string {
	file, _ := cli.LoadContexts()
	return each(file.Contexts, func(c cli.NamedContext) string { return c.Name }, func(c cli.NamedContext) string { return c.URL })
}

func (r *request) identities() slipwayv1connect.IdentityServiceClient {
	return slipway.Service(r.cl, slipwayv1connect.NewIdentityServiceClient)
}

var tenants = remote(func(r *request) []string {
	res, _ := r.identities().ListTenants(r.ctx, &pb.ListTenantsRequest{})
	return each(res.GetTenants(), (*pb.Tenant).GetId)
})

var pools = remote(func(r *request) []string {
	res, _ := r.identities().ListPools(r.ctx, &pb.ListPoolsRequest{})
	return each(res.GetPools(), (*pb.Pool).GetName)
})

var tokens = remote(func(r *request) []string {
	res, _ := r.identities().ListTokens(r.ctx, &pb.ListTokensRequest{})
	return each(res.GetTokens(), (*pb.Token).GetId, (*pb.Token).GetUser, (*pb.Token).GetRole)
})

var joinTokens = remote(func(r *request) []string {
	res, _ := r.identities().ListJoinTokens(r.ctx, &pb.ListJoinTokensRequest{})
	return each(res.GetJoinTokens(), (*pb.JoinToken).GetId, (*pb.JoinToken).GetRole, (*pb.JoinToken).GetNote)
})

var personalTokens = remote(func(r *request) []string {
	client := slipway.Service(r.cl, slipwayv1connect.NewPersonalTokenServiceClient)
	res, _ := client.ListPersonalTokens(r.ctx, &pb.ListPersonalTokensRequest{})
	return each(res.GetTokens(), (*pb.PersonalToken).GetId, (*pb.PersonalToken).GetName)
})

// users falls back on the tenant's members, because only a cluster administrator may list all users.
var users = remote(func(r *request) []string {
	if res, err := slipway.Service(r.cl, slipwayv1connect.NewUserServiceClient).ListUsers(r.ctx, &pb.ListUsersRequest{}); err == nil {
		return each(res.GetUsers(), (*pb.User).GetName, (*pb.User).GetDisplayName)
	}
	members := slipway.Service(r.cl, slipwayv1connect.NewMemberServiceClient)
	res, _ := members.ListRoleBindings(r.ctx, &pb.ListRoleBindingsRequest{Tenant: r.env.Tenant})
	return each(res.GetBindings(), (*pb.RoleBinding).GetUser, (*pb.RoleBinding).GetRole)
})

var providers = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewProviderServiceClient).ListProviders(r.ctx, &pb.ListProvidersRequest{})
	return each(res.GetProviders(), (*pb.Provider).GetName, (*pb.Provider).GetKind)
})

var policies = remote(func(r *request) []string {
	client := slipway.Service(r.cl, slipwayv1connect.NewPolicyServiceClient)
	res, _ := client.ListPolicies(r.ctx, &pb.ListPoliciesRequest{Tenant: r.env.Tenant})
	return each(res.GetPolicies(), (*pb.Policy).GetName, (*pb.Policy).GetDescription)
})

// secrets offers the credentials of the kind in the first argument, and otherwise secrets.
var secrets = remote(func(r *request) []string {
	req := &pb.ListSecretsRequest{Tenant: r.env.Tenant, Kinds: r.args}
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewSecretServiceClient).ListSecrets(r.ctx, req)
	listed := slices.DeleteFunc(res.GetSecrets(), func(s *pb.Secret) bool { return len(r.args) == 0 && s.GetKind() != "secret" })
	return each(listed, (*pb.Secret).GetName, (*pb.Secret).GetEnvironment)
})

var domains = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewDomainServiceClient).ListDomains(r.ctx, &pb.ListDomainsRequest{Tenant: r.env.Tenant})
	return each(res.GetDomains(), (*pb.ReservedDomain).GetDomain, (*pb.ReservedDomain).GetTenant)
})

var agents = remote(func(r *request) []string {
	res, _ := r.cl.Admin().ListAgents(r.ctx, &pb.ListAgentsRequest{})
	return each(res.GetAgents(), (*pb.Agent).GetName, (*pb.Agent).GetState)
})

var coordinators = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewClusterServiceClient).GetCluster(r.ctx, &pb.GetClusterRequest{})
	return each(res.GetMembers(), (*pb.ClusterMember).GetNode, (*pb.ClusterMember).GetAddress)
})

// auditActions offers the actions of the latest entries.
var auditActions = remote(func(r *request) []string {
	res, _ := r.cl.Admin().ListAudit(r.ctx, &pb.ListAuditRequest{Limit: 200})
	return each(res.GetEntries(), (*pb.AuditEntry).GetAction)
})

var variables = remote(func(r *request) []string {
	req := &pb.ListVariablesRequest{Tenant: r.env.Tenant}
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewVariableServiceClient).ListVariables(r.ctx, req)
	return each(res.GetVariables(), (*pb.Variable).GetName, (*pb.Variable).GetSetBy)
})
