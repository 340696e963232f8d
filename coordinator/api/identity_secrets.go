package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/data/backups"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
	"github.com/slipway-ci/slipway/shared/workflow/expr"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Vault stores secrets, and encrypts other credentials and keys.
type Vault interface {
	backups.Vault
	Set(ctx context.Context, by ci.Actor, in ci.SecretInput) (ci.SecretID, error)
	// Draft validates a secret, and returns the op that would store it, without its value.
	Draft(ctx context.Context, in ci.SecretInput) (*state.SetSecret, error)
	Rotate(ctx context.Context, by ci.Actor) (ci.KeyRotation, error)
	// MissingKeys returns the wrapping keys that this coordinator lacks.
	MissingKeys() []string
}

// secretService serves SecretService.
type secretService struct{ api *API }

// secretKinds are the kinds that tenants manage.
var secretKinds = []ci.SecretKind{ci.SecretValue, ci.SecretGit, ci.SecretRegistry}

func secretKind(name string) (ci.SecretKind, error) {
	kind := ci.SecretKind(name)
	if !slices.Contains(secretKinds, kind) {
		return "", ci.FieldErrorf(ci.Invalid, "kind", "there is no kind %q; use secret, git or registry", name)
	}
	return kind, nil
}

// SetSecret stores a new version of a secret or credential.
func (s secretService) SetSecret(ctx context.Context, req *pb.SetSecretRequest) (*pb.SetSecretResponse, error) {
	tenant, err := s.api.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	in := ci.SecretInput{Tenant: tenant.ID, Name: req.GetName(), Protected: req.Protected, Value: req.GetValue(), Environment: req.GetEnvironment()}
	in.Link, err = s.api.findLink(ctx, tenant.ID, req)
	if err != nil {
		return nil, err
	}
	if m := req.GetGit(); m != nil {
		in.Git = new(wire.GitCredentialFrom(m))
	}
	if m := req.GetRegistry(); m != nil {
		in.Registry = new(wire.RegistryLoginFrom(m))
	}
	in.RegistryRole = req.GetRegistryRole()
	if in.RegistryRole != "" {
		err = checkMayBindRole(s.api.cfg.Caller(ctx))
		if err != nil {
			return nil, err
		}
	}
	defer s.api.editing.lock("secret", string(tenant.ID), in.Name)()
	err = s.checkReplacement(ctx, req, in)
	if err != nil {
		return nil, err
	}
	before := s.api.cfg.Store.View()
	id, err := s.api.cfg.Vault.Set(ctx, s.api.cfg.Caller(ctx).Actor, in)
	if err != nil {
		return nil, err
	}
	stored := s.api.cfg.Store.View().Secret(id)
	if stored == nil {
		return nil, ci.Errorf(ci.Conflict, "%s was stored and has since been removed", id)
	}
	revocation := &state.RevokeSecret{ID: id, Version: stored.Version}
	revokes := req.GetRevoke() && revocation.Changes(s.api.cfg.Store.View())
	if revokes {
		err = s.api.propose(ctx, "", revocation)
		if err != nil {
			return nil, fmt.Errorf("version %d of %s is stored, but the older versions are not revoked: %w", stored.Version, id, err)
		}
	}
	res := &pb.SetSecretResponse{Secret: secretMessage(s.api.cfg.Store.View(), stored), Changed: new(before.Secret(id) != stored || revokes)}
	if res.GetSecret().GetWarning() != "" {
		res.Warnings = append(res.Warnings, res.GetSecret().GetWarning())
	}
	if in.Git == nil && in.Registry == nil && len(in.Value) < ci.MinMaskedSize {
		res.Warnings = append(res.Warnings, "the value is too short to be masked in logs")
	}
	return res, nil
}

// checkReplacement enforces create_only and base. A value cannot be compared, so any new version is a conflict.
func (s secretService) checkReplacement(ctx context.Context, req *pb.SetSecretRequest, in ci.SecretInput) error {
	if !req.GetCreateOnly() && req.GetBase() == nil {
		return nil
	}
	op, err := s.api.cfg.Vault.Draft(ctx, in)
	if err != nil {
		return err
	}
	var current *pb.Secret
	stored := s.api.cfg.Store.View().Secret(op.ID)
	if stored != nil {
		current = wire.Secret(stored)
	}
	versionOf := func(m *pb.Secret) *pb.Secret { return &pb.Secret{Version: m.GetVersion(), SetAt: m.GetSetAt()} }
	what := op.ID.String()
	return cmp.Or(checkNew(req.GetCreateOnly(), stored != nil, what), checkUnchanged(req.GetBase(), current, versionOf, what))
}

// secretMessage describes a secret, and warns of a protected one that several links receive.
func secretMessage(v *state.View, s *ci.Secret) *pb.Secret {
	m := wire.Secret(s)
	addOutdated(v, s, m)
	if !s.Protected || s.ID.Kind != ci.SecretValue {
		return m
	}
	var reached []string
	for _, link := range v.ReposOf(s.ID.Tenant) {
		if v.Secret(ci.SecretID{Tenant: s.ID.Tenant, Kind: ci.LinkSecret(link.Key()), Name: s.ID.Name}) == nil {
			reached = append(reached, link.String())
		}
	}
	if len(reached) > 1 {
		m.Warning = "the protected secret " + s.ID.Name + " reaches " + names(reached) + "; limit it to one repository with --repo"
	}
	return m
}

// ListSecrets lists a tenant's secrets and credentials.
func (s secretService) ListSecrets(ctx context.Context, req *pb.ListSecretsRequest) (*pb.ListSecretsResponse, error) {
	tenant, err := s.api.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	for _, name := range req.GetKinds() {
		if _, err := secretKind(name); err != nil {
			return nil, err
		}
	}
	v, res := s.api.cfg.Store.View(), &pb.ListSecretsResponse{}
	for _, kind := range secretKinds {
		if len(req.GetKinds()) > 0 && !slices.Contains(req.GetKinds(), string(kind)) {
			continue
		}
		secrets := v.Secrets(tenant.ID, kind)
		if kind == ci.SecretValue {
			secrets = append(secrets, state.LinkSecrets(v, tenant.ID)...)
			for _, e := range v.Environments() {
				secrets = append(secrets, v.Secrets(tenant.ID, ci.EnvironmentSecret(e.Name))...)
			}
		}
		for _, secret := range secrets {
			res.Secrets = append(res.Secrets, secretMessage(v, secret))
		}
	}
	return res, nil
}

// RemoveSecret removes a secret or credential.
func (s secretService) RemoveSecret(ctx context.Context, req *pb.RemoveSecretRequest) (*pb.RemoveSecretResponse, error) {
	tenant, err := s.api.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	kind, err := secretKind(cmp.Or(req.GetKind(), string(ci.SecretValue)))
	if err != nil {
		return nil, err
	}
	if err := ci.CheckSecretName(req.GetName()); err != nil {
		return nil, err
	}
	if environment := req.GetEnvironment(); environment != "" && kind == ci.SecretValue {
		kind = ci.EnvironmentSecret(environment)
	}
	stored := map[string]ci.LinkKey{}
	for _, secret := range state.LinkSecrets(s.api.cfg.Store.View(), tenant.ID) {
		if secret.ID.Name == req.GetName() {
			stored[secret.Repo], _ = secret.ID.Kind.Link()
		}
	}
	link, err := s.api.storedLink(ctx, tenant.ID, req, stored)
	switch {
	case err != nil:
		return nil, err
	case link != "" && kind != ci.SecretValue:
		return nil, ci.FieldErrorf(ci.Invalid, "repo", "credentials and the secrets of an environment have no repository")
	case link != "":
		kind = ci.LinkSecret(link)
	}
	defer s.api.editing.lock("secret", string(tenant.ID), req.GetName())()
	op := &state.RemoveSecret{ID: ci.SecretID{Tenant: tenant.ID, Kind: kind, Name: req.GetName()}}
	return &pb.RemoveSecretResponse{}, s.api.propose(ctx, "", op)
}

// RotateSecretsKey replaces the wrapping key and the ID token signing key.
func (s secretService) RotateSecretsKey(ctx context.Context, _ *pb.RotateSecretsKeyRequest) (*pb.RotateSecretsKeyResponse, error) {
	r, err := s.api.cfg.Vault.Rotate(ctx, s.api.cfg.Caller(ctx).Actor)
	if err != nil {
		return nil, err
	}
	return &pb.RotateSecretsKeyResponse{KeyId: r.KeyID, Rewrapped: int32(r.Rewrapped), KeyFile: r.KeyFile}, nil
}

// maxSecretWarnings bounds the warnings of one submission.
const maxSecretWarnings = 10

// secretWarnings names the credentials that the steps of a new run would not get.
// They are not errors: a step may be skipped, or the secret set before it starts.
func secretWarnings(v *state.View, r *ci.Run, file string) (warnings []*pb.Problem) {
	seen := map[string]bool{}
	for i := range r.Workflow.Steps {
		s := &r.Workflow.Steps[i]
		if r.Steps[i].State == ci.StepSkipped {
			continue
		}
		for _, problem := range v.UnavailableSecrets(r, expr.WithStartedServices(r, s), r.Trust, v.Stamp().Cluster) {
			if !seen[problem] && len(warnings) < maxSecretWarnings {
				seen[problem] = true
				warnings = append(warnings, &pb.Problem{
					File: file, Line: int32(s.Line), Column: 1, Severity: "warning", Code: string(ci.ReasonSecretMissing),
					Message: "step " + s.ID + " will fail: " + problem,
				})
			}
		}
	}
	return warnings
}
