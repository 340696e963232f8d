package provider

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

type environment struct {
	ID                 string            `tfsdk:"id"`
	ClusterID          string            `tfsdk:"cluster_id" json:"-"`
	Name               string            `tfsdk:"name"`
	Tier               string            `tfsdk:"tier"`
	Pools              []string          `tfsdk:"pools"`
	Reserved           bool              `tfsdk:"reserved"`
	Domain             string            `tfsdk:"domain"`
	ExternalTLS        bool              `tfsdk:"external_tls"`
	Roles              map[string]string `tfsdk:"roles"`
	ServiceRoles       map[string]string `tfsdk:"service_roles"`
	AWSRole            string            `tfsdk:"aws_role"`
	AWSRegion          string            `tfsdk:"aws_region"`
	Certificate        string            `tfsdk:"certificate_wo" json:"-"`
	Key                string            `tfsdk:"key_wo" json:"-"`
	CertificateVersion *int64            `tfsdk:"certificate_wo_version"`
	Revision           string            `tfsdk:"-"`
}

func (m *environment) revision() string { return m.Revision }

func (m *environment) forgetVersion() { m.CertificateVersion = new(unknownVersion) }

func newEnvironment() resource.Resource {
	return &managed[environment]{
		name:        "environment",
		description: "A place where the services of all tenants run. Destroying it also deletes the secrets that are limited to it.",
		attributes: map[string]schema.Attribute{
			"name":                   immutable(requiredString("The environment's name.")),
			"tier":                   serverDefault("`development`, `staging` or `production`. Without it, a new environment is `production`, and an existing one keeps its tier."),
			"pools":                  optionalSet([]string{ci.DefaultPool}, "The pools whose agents are its hosts."),
			"reserved":               optionalBool(false, "Keep other environments and ordinary steps off its pools."),
			"domain":                 optionalString("", "The domain of its services' host names. Empty is `NAME.localhost`."),
			"external_tls":           optionalBool(false, "A load balancer terminates TLS, so order no certificates."),
			"roles":                  optionalMap("The ARN of the IAM role of each tenant's instances."),
			"service_roles":          optionalMap("The ARN of an IAM role by `TENANT/SERVICE`."),
			"aws_role":               optionalString("", "The ARN of a role in the environment's AWS account. Empty is the cluster's account."),
			"aws_region":             optionalString("", "The region in the account of `aws_role`. Empty is the bucket's."),
			"certificate_wo":         writeOnly(schema.StringAttribute{Optional: true, MarkdownDescription: "The certificate chain for `domain`, in PEM."}),
			"key_wo":                 writeOnly(schema.StringAttribute{Optional: true, MarkdownDescription: "The certificate's private key, in PEM."}),
			"certificate_wo_version": optionalInt64(0, "Change this number to write `certificate_wo` and `key_wo` again. 0 means no certificate."),
		},
		identity:  identity{required: []string{"name"}},
		exampleID: "production",
		fields:    map[string]string{"environment": "name", "certificate_pem": "certificate_wo"},
		read:      readEnvironment,
		create:    createEnvironment,
		write:     writeEnvironment,
		remove:    removeEnvironment,
		planning: planning[environment]{
			planWrite:     planEnvironment,
			planRemove:    planEnvironmentRemoval,
			provides:      func(environment) reference { return allEnvironments },
			needs:         environment.needs,
			holds:         environment.poolRefs,
			irreplaceable: "its secrets would be deleted",
			gateRemedy:    "`slipway env set`",
		},
	}
}

func readEnvironment(ctx context.Context, c *cluster, key environment) (environment, error) {
	res, err := c.environments.GetEnvironment(ctx, &pb.GetEnvironmentRequest{Name: key.Name})
	if err != nil {
		return environment{}, err
	}
	e := res.GetEnvironment()
	m := environment{
		Name:               key.Name,
		Tier:               e.GetTier(),
		Pools:              e.GetPools(),
		Reserved:           e.GetReserved(),
		Domain:             e.GetDomain(),
		ExternalTLS:        e.GetExternalTls(),
		Roles:              e.GetRoles(),
		ServiceRoles:       e.GetServiceRoles(),
		AWSRole:            e.GetAws().GetRole(),
		AWSRegion:          e.GetAws().GetRegion(),
		CertificateVersion: new(int64(0)),
	}
	if m.Domain == key.Name+".localhost" {
		m.Domain = ""
	}
	certificate := e.GetCertificate()
	if certificate != nil {
		m.CertificateVersion = new(firstVersion)
		m.Revision = fmt.Sprintf("%s until %d", certificate.GetNames(), certificate.GetNotAfter().GetSeconds())
	}
	return m, nil
}

// settings returns the request that changes prior into m.
func (m *environment) settings(prior environment) (*pb.EnvironmentSettings, error) {
	version := *m.CertificateVersion
	hasCertificate := m.Certificate != "" || m.Key != ""
	if version != unknownVersion && hasCertificate != (version != 0) {
		return nil, ci.FieldErrorf(ci.Invalid, "certificate_wo_version", "set certificate_wo, key_wo and a certificate_wo_version other than 0 together")
	}
	s := &pb.EnvironmentSettings{
		Pools:        m.Pools,
		Reserved:     &m.Reserved,
		Domain:       &m.Domain,
		ExternalTls:  &m.ExternalTLS,
		Roles:        roleChanges(prior.Roles, m.Roles),
		ServiceRoles: roleChanges(prior.ServiceRoles, m.ServiceRoles),
		AwsRole:      &m.AWSRole,
		AwsRegion:    &m.AWSRegion,
	}
	if m.Tier != "" {
		s.Tier = &m.Tier
	}
	if len(m.Pools) == 0 { // an empty list would keep the current pools
		s.Pools = []string{ci.DefaultPool}
	}
	if prior.CertificateVersion == nil || *prior.CertificateVersion != version {
		s.CertificatePem = &m.Certificate
		s.KeyPem = m.Key
	}
	return s, nil
}

// roleChanges returns the wanted roles, and an empty ARN for each role to remove.
func roleChanges(current, wanted map[string]string) map[string]string {
	changes := map[string]string{}
	for key := range current {
		changes[key] = ""
	}
	maps.Copy(changes, wanted)
	return changes
}

func createEnvironment(ctx context.Context, c *cluster, m *environment) ([]string, error) {
	settings, err := m.settings(environment{})
	if err != nil {
		return nil, err
	}
	res, err := c.environments.CreateEnvironment(ctx, &pb.CreateEnvironmentRequest{Name: m.Name, Settings: settings})
	if err != nil {
		return nil, err
	}
	m.Tier = res.GetEnvironment().GetTier()
	return res.GetWarnings(), nil
}

func (m *environment) updateRequest(ctx context.Context, c *cluster, prior environment) (*pb.UpdateEnvironmentRequest, error) {
	// The server refuses to remove a service's role twice, so a repeated call needs the current roles.
	current, err := readEnvironment(ctx, c, *m)
	if err != nil {
		return nil, err
	}
	current.CertificateVersion = prior.CertificateVersion
	settings, err := m.settings(current)
	return &pb.UpdateEnvironmentRequest{Name: m.Name, Settings: settings}, err
}

func writeEnvironment(ctx context.Context, c *cluster, m *environment, prior environment) ([]string, error) {
	req, err := m.updateRequest(ctx, c, prior)
	if err != nil {
		return nil, err
	}
	res, err := c.environments.UpdateEnvironment(ctx, req)
	return res.GetWarnings(), err
}

func removeEnvironment(ctx context.Context, c *cluster, m environment) ([]string, error) {
	_, err := c.environments.RemoveEnvironment(ctx, &pb.RemoveEnvironmentRequest{Name: m.Name})
	return nil, err
}

func planEnvironment(ctx context.Context, c *cluster, m environment, prior *environment) (changes, error) {
	if prior != nil {
		req, err := m.updateRequest(ctx, c, *prior)
		return changes{{Change: &pb.PlannedChange_UpdateEnvironment{UpdateEnvironment: req}}}, err
	}
	settings, err := m.settings(environment{})
	req := &pb.CreateEnvironmentRequest{Name: m.Name, Settings: settings}
	return changes{{Change: &pb.PlannedChange_CreateEnvironment{CreateEnvironment: req}}}, err
}

func planEnvironmentRemoval(_ context.Context, _ *cluster, m environment) (changes, error) {
	req := &pb.RemoveEnvironmentRequest{Name: m.Name}
	return changes{{Change: &pb.PlannedChange_RemoveEnvironment{RemoveEnvironment: req}}}, nil
}

func (m environment) poolRefs() (refs []reference) {
	for _, name := range m.Pools {
		refs = append(refs, poolRef(name))
	}
	return refs
}

func (m environment) needs() []reference {
	refs := append(m.poolRefs(), allEnvironments)
	for name := range m.Roles {
		refs = append(refs, tenantRef(name))
	}
	for key := range m.ServiceRoles {
		name, _, _ := strings.Cut(key, "/")
		refs = append(refs, tenantRef(name))
	}
	return refs
}
