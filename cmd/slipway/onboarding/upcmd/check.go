package upcmd

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/compose"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// check sets a plan's tenant, and finds what would refuse its deployment before anything is uploaded.
func (d *deployer) check(ctx context.Context, s *selection, p *plan) error {
	deploys := slipway.Service(d.client, slipwayv1connect.NewDeployServiceClient)
	req := &pb.DeployRequest{Environment: d.environment, Tenant: d.env.Tenant, File: p.file, DryRun: true}
	req.ServiceYaml = fmt.Sprintf("service: %q\ndeploy: {}\n", p.name) // the secrets come last, because some may have to be stored
	checked, err := deploys.Deploy(ctx, req)
	if err != nil {
		return p.explain(err)
	}
	p.tenant = checked.GetRelease().GetTenant() // an existing service stays with its tenant
	if p.own == nil && d.options.service == "" {
		promotions := slipway.Service(d.client, slipwayv1connect.NewPromotionServiceClient)
		list, err := promotions.ListPipelines(ctx, &pb.ListPipelinesRequest{Tenant: p.tenant, Service: p.name})
		if err != nil {
			return err
		}
		if err := checkGuessedName(list.GetPipelines()); err != nil {
			return err
		}
	}
	if err := d.checkProvenance(ctx, p); err != nil {
		return err
	}
	if err := d.storeSecrets(ctx, s, p); err != nil {
		return err
	}
	req.ServiceYaml = p.serviceYAML
	req.Contents = p.contents
	if _, err := deploys.Deploy(ctx, req); err != nil {
		return p.explain(err)
	}
	return nil
}

// checkProvenance refuses an environment with a provenance gate, which no uploaded directory meets.
func (d *deployer) checkProvenance(ctx context.Context, p *plan) error {
	policies := slipway.Service(d.client, slipwayv1connect.NewPolicyServiceClient)
	list, err := policies.ListPolicies(ctx, &pb.ListPoliciesRequest{Tenant: p.tenant})
	if err != nil {
		return err
	}
	for _, stored := range list.GetPolicies() {
		policy, _ := spec.ParsePolicy([]byte(stored.GetText()), stored.GetName(), nil)
		if policy == nil || policy.Promote == nil { // the server judges a policy that is too new for this client
			continue
		}
		policy.Tenant = ci.TenantID(stored.GetTenant())
		policy.Version = int(stored.GetVersion())
		if policy.Promote.BuiltHere && policy.Governs(ci.TenantID(p.tenant), p.name, d.environment, d.tier) {
			return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("cannot deploy %s to %s: the provenance gate of %s accepts only releases "+
				"from a commit of a linked repository, and `slipway up` uploads this directory\n"+
				"hint: push the change, and run `slipway promote %[2]s`", p.name, d.environment, policy)}
		}
	}
	return nil
}

// storeSecrets sets the missing secrets of a converted service to the values in its Compose project.
// Those are passwords for development, so no other tier gets them.
func (d *deployer) storeSecrets(ctx context.Context, s *selection, p *plan) error {
	if !strings.HasPrefix(p.serviceYAML, compose.Header) || d.tier != string(service.TierDevelopment) {
		return nil
	}
	secrets := slipway.Service(d.client, slipwayv1connect.NewSecretServiceClient)
	stored, err := secrets.ListSecrets(ctx, &pb.ListSecretsRequest{Tenant: p.tenant, Kinds: []string{"secret"}})
	if err != nil {
		return err
	}
	config := p.own.For(d.environment).Config
	missing := slices.DeleteFunc(config.SecretNames(), func(name string) bool {
		return slices.ContainsFunc(stored.GetSecrets(), func(secret *pb.Secret) bool {
			return secret.GetName() == name && (secret.GetEnvironment() == "" || secret.GetEnvironment() == d.environment)
		})
	})
	if len(missing) < len(config.SecretNames()) {
		p.notes = append(p.notes, "stored secrets do not follow the Compose project; change one with "+
			"`slipway secret set NAME --environment "+d.environment+"`")
	}
	dir := path.Dir(p.file)
	for dir != "." && compose.Find(s.full(dir)) == "" {
		dir = path.Dir(dir)
	}
	if len(missing) == 0 || compose.Find(s.full(dir)) == "" {
		return nil
	}
	converted, err := compose.Convert(ctx, compose.Source{Root: s.dir.Root, Dir: dir, Files: s.files}, false)
	if err != nil {
		return fmt.Errorf("cannot read the values of the secrets %s: %w", strings.Join(missing, ", "), err)
	}
	for _, name := range missing {
		value := converted.Secrets[name]
		if value == "" {
			continue // the dry run names it
		}
		_, err := secrets.SetSecret(ctx, &pb.SetSecretRequest{
			Tenant: p.tenant, Name: name, Environment: d.environment, Content: &pb.SetSecretRequest_Value{Value: []byte(value)},
		})
		if err != nil {
			return fmt.Errorf("cannot store the secret %s: %w\nhint: a tenant admin can run `slipway up` once, "+
				"or `slipway secret set %[1]s --environment %[3]s`", name, err, d.environment)
		}
		notes(d.env, []string{fmt.Sprintf("stored the secret %s for %s, with its value in the Compose project", name, d.environment)})
	}
	return nil
}
