package api

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/preview"
	"github.com/slipway-ci/slipway/coordinator/state"
	rpcs "github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// previewService serves PreviewService.
type previewService struct{ a *API }

// PreviewChange runs a request's own handler on a copy of the state, so that both have the same checks.
func (s previewService) PreviewChange(ctx context.Context, req *pb.PreviewChangeRequest) (*pb.PreviewChangeResponse, error) {
	trial := s.a.copyState()
	method, handle := s.a.onCopy(trial).handlerOf(req)
	if handle == nil {
		return nil, ci.FieldErrorf(ci.Invalid, "change", "the request has no change that this coordinator can preview; set one, such as remove_policy")
	}
	authorized, err := s.a.cfg.Auth.Authorize(ctx, method)
	if err != nil {
		return nil, err
	}
	err = handle(authorized)
	if err != nil {
		return nil, err
	}
	return &pb.PreviewChangeResponse{Effects: renderDependents(trial.Effects(ctx, s.a.cfg.Caller(ctx).knows))}, nil
}

func (a *API) copyState() *preview.Copy {
	cfg := a.cfg.PipelineConfig
	cfg.Log = a.cfg.Log
	return preview.NewCopy(a.cfg.Store.View(), cfg)
}

// onCopy returns an API whose handlers change only the copy. It gets no dependency that can write elsewhere,
// so it serves only the handlers that previews and plans name.
func (a *API) onCopy(trial *preview.Copy) *API {
	return &API{cfg: Config{
		Store: trial, Proposer: trial, Pipelines: trial.Pipelines, Vault: discardingVault{},
		Caller: a.cfg.Caller, Now: a.cfg.Now, Log: a.cfg.Log, AWSAccounts: a.cfg.AWSAccounts,
	}}
}

// discardingVault replaces the vault in a preview, because encrypting a value can commit a new data key.
type discardingVault struct{ Vault }

// Seal drops the value.
func (discardingVault) Seal(context.Context, ci.TenantID, string, []byte) (ci.Sealed, error) {
	return ci.Sealed{}, nil
}

// Open decrypts nothing, so that a caller cannot test a guess of a stored value.
func (discardingVault) Open(context.Context, ci.TenantID, string, ci.Sealed) ([]byte, error) {
	return nil, ci.Errorf(ci.Unsupported, "a preview cannot decrypt stored values")
}

// handlerOf returns the method of a change and a call of its handler, which is nil for an unknown change.
func (a *API) handlerOf(req *pb.PreviewChangeRequest) (string, func(context.Context) error) {
	switch c := req.GetChange().(type) {
	case *pb.PreviewChangeRequest_RemovePolicy:
		return rpcs.PolicyServiceRemovePolicyProcedure, bindRequest(policyService{a}.RemovePolicy, c.RemovePolicy)
	case *pb.PreviewChangeRequest_UnlinkRepo:
		return rpcs.RepoServiceUnlinkRepoProcedure, bindRequest(repoService{a}.unlink, c.UnlinkRepo)
	case *pb.PreviewChangeRequest_RemoveForge:
		return rpcs.ForgeServiceRemoveForgeProcedure, bindRequest(forgeService{a}.RemoveForge, c.RemoveForge)
	case *pb.PreviewChangeRequest_UpdateEnvironment:
		return rpcs.EnvironmentServiceUpdateEnvironmentProcedure, bindRequest(environmentService{a}.UpdateEnvironment, c.UpdateEnvironment)
	case *pb.PreviewChangeRequest_RemoveEnvironment:
		return rpcs.EnvironmentServiceRemoveEnvironmentProcedure, bindRequest(environmentService{a}.RemoveEnvironment, c.RemoveEnvironment)
	case *pb.PreviewChangeRequest_RemoveSecret:
		return rpcs.SecretServiceRemoveSecretProcedure, bindRequest(secretService{a}.RemoveSecret, c.RemoveSecret)
	case *pb.PreviewChangeRequest_CancelPromotion:
		return rpcs.PromotionServiceCancelPromotionProcedure, bindRequest(promotionService{a}.CancelPromotion, c.CancelPromotion)
	case *pb.PreviewChangeRequest_BlockRelease:
		return rpcs.PromotionServiceBlockReleaseProcedure, bindRequest(promotionService{a}.BlockRelease, c.BlockRelease)
	case *pb.PreviewChangeRequest_UnblockRelease:
		return rpcs.PromotionServiceUnblockReleaseProcedure, bindRequest(promotionService{a}.UnblockRelease, c.UnblockRelease)
	case *pb.PreviewChangeRequest_RemoveRoleBinding:
		return rpcs.MemberServiceRemoveRoleBindingProcedure, bindRequest(memberService{a}.RemoveRoleBinding, c.RemoveRoleBinding)
	case *pb.PreviewChangeRequest_RemoveProvider:
		return rpcs.ProviderServiceRemoveProviderProcedure, bindRequest(providerService{a}.RemoveProvider, c.RemoveProvider)
	case *pb.PreviewChangeRequest_ReleaseOwned:
		return rpcs.OwnershipServiceReleaseOwnedProcedure, bindRequest(ownershipService{a}.ReleaseOwned, c.ReleaseOwned)
	case *pb.PreviewChangeRequest_RemoveVolume:
		return rpcs.HostingServiceRemoveVolumeProcedure, bindRequest(hostingService{a}.RemoveVolume, c.RemoveVolume)
	case *pb.PreviewChangeRequest_RemoveCertificate:
		return rpcs.CertificateServiceRemoveCertificateProcedure, bindRequest(certificateService{a}.RemoveCertificate, c.RemoveCertificate)
	case *pb.PreviewChangeRequest_RemoveAgent:
		return rpcs.IdentityServiceRemoveAgentProcedure, bindRequest(a.RemoveAgent, c.RemoveAgent)
	case *pb.PreviewChangeRequest_ReleaseDomain:
		return rpcs.DomainServiceReleaseDomainProcedure, bindRequest(domainService{a}.ReleaseDomain, c.ReleaseDomain)
	case *pb.PreviewChangeRequest_SetGrant:
		return rpcs.GrantServiceSetGrantProcedure, bindRequest(grantService{a}.SetGrant, c.SetGrant)
	}
	return "", nil
}

func bindRequest[Req, Res any](handler func(context.Context, Req) (Res, error), req Req) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := handler(ctx, req)
		return err
	}
}

// withGateEffects adds to the dependents of a removal what it does to the promotions of other services.
func (a *API) withGateEffects(ctx context.Context, dependents []state.Dependent, removal state.Op) []state.Dependent {
	trial := a.copyState()
	err := a.onCopy(trial).propose(ctx, "", removal)
	if err != nil { // a removal that is refused affects no gate, and its plan lists what blocks it
		return dependents
	}
	dependents = append(dependents, trial.GateEffects(ctx, a.cfg.Caller(ctx).knows)...)
	state.SortDependents(dependents)
	return dependents
}

// planEffects returns what starting a planned promotion does to the other promotions of its environment.
func planEffects(v *state.View, k service.Key, plan *pipeline.Plan) (effects []string) {
	for _, p := range plan.Superseded(v) {
		effects = append(effects, fmt.Sprintf("this supersedes promotion %s of %s, which will not be deployed", p.ID, p.ReleaseName()))
	}
	newest := pipeline.Newest(v, k)
	if plan.Open == nil && newest != nil && plan.Release.Number < newest.Number {
		effects = append(effects, fmt.Sprintf("this pauses automatic promotion to %s, because %s is older than %s", k.Environment, plan.Release.Name(), newest.Name()))
	}
	return effects
}
