package provider

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// firstVersion is the version that an import assumes for a write-only value.
const firstVersion int64 = 1

type secret struct {
	ID           string `tfsdk:"id"`
	ClusterID    string `tfsdk:"cluster_id" json:"-"`
	Tenant       string `tfsdk:"tenant"`
	Name         string `tfsdk:"name"`
	Environment  string `tfsdk:"environment"`
	Repo         string `tfsdk:"repo"`
	Path         string `tfsdk:"path"`
	Protected    bool   `tfsdk:"protected"`
	Value        string `tfsdk:"value_wo" json:"-"`
	ValueVersion *int64 `tfsdk:"value_wo_version"`
	Label        string `tfsdk:"-"` // see linkScope.labels
	Revision     string `tfsdk:"-"`
}

func (m *secret) scope() linkScope { return linkScope{m.Tenant, m.Repo, m.Path} }

func (m *secret) revision() string { return m.Revision }

func (m *secret) forgetVersion() { m.ValueVersion = new(unknownVersion) }

func newSecret() resource.Resource {
	return &managed[secret]{
		name:        "secret",
		description: "A secret of a tenant. Its value reaches neither the plan nor the state.",
		attributes: map[string]schema.Attribute{
			"tenant":           immutable(requiredString("The tenant.")),
			"name":             immutable(requiredString("The secret's name.")),
			"environment":      immutable(optionalString("", "Limit it to the deployments of this environment.")),
			"repo":             repoAttribute(),
			"path":             pathAttribute(),
			"protected":        optionalBool(false, "Release it only to the runs of protected refs. A change also writes `value_wo`."),
			"value_wo":         writeOnly(requiredString("The value. It is stored exactly, so use `chomp(file(...))` to drop a file's final newline.")),
			"value_wo_version": optionalInt64(firstVersion, "Change this number to write `value_wo` again."),
		},
		identity:  identity{required: []string{"tenant", "name"}, optional: []string{"environment", "repo", "path"}},
		exampleID: "tenant=shop,name=db-url,environment=production",
		fields:    map[string]string{"value": "value_wo"},
		read:      readSecret,
		write:     writeSecret,
		remove:    removeSecret,
		planning: planning[secret]{
			planWrite:  planSecret,
			planRemove: planSecretRemoval,
			needs:      secretNeeds,
			canonical:  func(m secret) string { return m.Tenant + " " + m.Name + " " + m.Environment + " " + m.Label },
			gateRemedy: "`slipway secret set` or `slipway secret rm`",
		},
	}
}

func readSecret(ctx context.Context, c *cluster, key secret) (secret, error) {
	labels, err := key.scope().labels(ctx, c, key.Label)
	if err != nil {
		return secret{}, err
	}
	res, err := c.secrets.ListSecrets(ctx, &pb.ListSecretsRequest{Tenant: key.Tenant, Kinds: []string{string(ci.SecretValue)}})
	if err != nil {
		return secret{}, err
	}
	for _, s := range res.GetSecrets() {
		if s.GetName() != key.Name || s.GetEnvironment() != key.Environment || !slices.Contains(labels, s.GetRepo()) {
			continue
		}
		return secret{
			Tenant:       key.Tenant,
			Name:         key.Name,
			Environment:  key.Environment,
			Repo:         key.Repo,
			Path:         key.Path,
			Label:        s.GetRepo(),
			Protected:    s.GetProtected(),
			ValueVersion: new(firstVersion),
			// A secret that is removed and set again can repeat a version.
			Revision: fmt.Sprintf("%d at %d", s.GetVersion(), s.GetSetAt().AsTime().UnixNano()),
		}, nil
	}
	return secret{}, errAbsent
}

// checkOwnsValue refuses a write that would replace a value which was set elsewhere, and which ignore_changes is meant to keep.
// Only ignore_changes puts unknownVersion into a plan.
func (m *secret) checkOwnsValue() error {
	if m.ValueVersion == nil || *m.ValueVersion != unknownVersion {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "protected", "changing protected would replace the value that was set outside this configuration with value_wo; "+
		"run `slipway secret set %s --protected=%t` with the current value first", m.Name, m.Protected)
}

func writeSecret(ctx context.Context, c *cluster, m *secret, _ secret) ([]string, error) {
	err := m.checkOwnsValue()
	if err != nil {
		return nil, err
	}
	link, err := m.scope().linkID(ctx, c)
	if err != nil {
		return nil, err
	}
	res, err := c.secrets.SetSecret(ctx, m.request(link, ""))
	return res.GetWarnings(), err
}

func (m *secret) request(repo, dir string) *pb.SetSecretRequest {
	return &pb.SetSecretRequest{
		Tenant:      m.Tenant,
		Name:        m.Name,
		Environment: m.Environment,
		Repo:        repo,
		Path:        dir,
		Protected:   &m.Protected,
		Content:     &pb.SetSecretRequest_Value{Value: []byte(m.Value)},
	}
}

func (m *secret) removeRequest() *pb.RemoveSecretRequest {
	return &pb.RemoveSecretRequest{Tenant: m.Tenant, Name: m.Name, Environment: m.Environment, Repo: m.Label}
}

func removeSecret(ctx context.Context, c *cluster, m secret) ([]string, error) {
	_, err := c.secrets.RemoveSecret(ctx, m.removeRequest())
	return nil, err
}

func planSecret(_ context.Context, _ *cluster, m secret, prior *secret) (changes, error) {
	if prior != nil && prior.Protected != m.Protected {
		err := m.checkOwnsValue()
		if err != nil {
			return nil, err
		}
	}
	return changes{{Change: &pb.PlannedChange_SetSecret{SetSecret: m.request(m.Repo, m.scope().linkedDir())}}}, nil
}

func planSecretRemoval(_ context.Context, _ *cluster, m secret) (changes, error) {
	return changes{{Change: &pb.PlannedChange_RemoveSecret{RemoveSecret: m.removeRequest()}}}, nil
}

func secretNeeds(m secret) []reference {
	if m.Environment == "" {
		return m.scope().needs()
	}
	return append(m.scope().needs(), allEnvironments)
}
