package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultInvitationTTL = 7 * 24 * time.Hour
	maxInvitationTTL     = 30 * 24 * time.Hour
	guestLinkTTL         = 10 * time.Minute
)

// invitationService serves InvitationService.
type invitationService struct{ a *API }

func invitationHash(code string) string { return id.Hash("invitation " + strings.TrimSpace(code)) }

func invitationMessage(i *ci.Invitation) *pb.Invitation {
	return &pb.Invitation{
		Id: string(i.ID), Tenant: string(i.Tenant), Role: string(i.Role), Note: i.Note,
		CreatedBy: i.CreatedBy.String(), CreatedAt: timestamppb.New(i.CreatedAt), ExpiresAt: timestamppb.New(i.ExpiresAt),
	}
}

func (s invitationService) open(code string) (*ci.Invitation, error) {
	return state.InvitationsOf(s.a.cfg.Store.View()).Open(invitationHash(code), time.Now())
}

// CreateInvitation returns the link of a new invitation.
func (s invitationService) CreateInvitation(ctx context.Context, req *pb.CreateInvitationRequest) (*pb.CreateInvitationResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	ttl, err := durationInRange("ttl_seconds", cmp.Or(req.GetTtlSeconds(), defaultInvitationTTL.Seconds()), time.Minute, maxInvitationTTL)
	public, note := s.a.cfg.SignIn.PublicURL(), strings.TrimSpace(req.GetNote())
	switch {
	case err != nil:
		return nil, err
	case len(note) > maxLabel:
		return nil, ci.FieldErrorf(ci.Invalid, "note", "the note has %d bytes, and the maximum is %d", len(note), maxLabel)
	case !strings.HasPrefix(public, "https://") && !loopback(public):
		return nil, ci.Errorf(ci.Conflict,
			"cannot invite a user to %s: sign-in needs HTTPS; set public_url to the https:// address", public)
	}
	who, code := s.a.cfg.Caller(ctx), id.Secret(tokenBytes)
	invitation := ci.Invitation{
		ID: ci.TokenID(id.New()), Hash: invitationHash(code), Tenant: tenant.ID,
		Role: cmp.Or(ci.Role(ci.Cut(req.GetRole(), maxLabel)), ci.RoleMember),
		Note: note, Owner: who.owner(), Sponsors: contributors.Behind(s.a.cfg.Store.View(), who.Actor),
	}
	if err := s.a.propose(ctx, "", &state.CreateInvitation{Invitation: invitation, TTL: ttl}); err != nil {
		return nil, err
	}
	stored, err := s.open(code)
	if err != nil {
		return nil, err
	}
	// A browser sends no fragment, so the code reaches neither a link preview's request nor an access log.
	return &pb.CreateInvitationResponse{Invitation: invitationMessage(stored), Url: public + "/invite#" + code}, nil
}

// ListInvitations lists a tenant's open invitations.
func (s invitationService) ListInvitations(ctx context.Context, req *pb.ListInvitationsRequest) (*pb.ListInvitationsResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	res := &pb.ListInvitationsResponse{}
	for _, i := range state.InvitationsOf(s.a.cfg.Store.View()).In(tenant.ID, time.Now()) {
		res.Invitations = append(res.Invitations, invitationMessage(i))
	}
	return res, nil
}

// RevokeInvitation deletes an open invitation.
func (s invitationService) RevokeInvitation(ctx context.Context, req *pb.RevokeInvitationRequest) (*pb.RevokeInvitationResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	op := &state.RevokeInvitation{Tenant: tenant.ID, ID: ci.TokenID(ci.Cut(req.GetId(), maxLabel))}
	return &pb.RevokeInvitationResponse{}, s.a.propose(ctx, "", op)
}

// GetInvitation describes the invitation of a code.
func (s invitationService) GetInvitation(_ context.Context, req *pb.GetInvitationRequest) (*pb.GetInvitationResponse, error) {
	i, err := s.open(req.GetCode())
	if err != nil {
		return nil, err
	}
	res := &pb.GetInvitationResponse{Invitation: invitationMessage(i), Guests: state.InvitationsOf(s.a.cfg.Store.View()).AdmitGuests()}
	res.Invitation.Note = ""
	return res, nil
}

// AcceptInvitation gives an invitation's role to the caller.
func (s invitationService) AcceptInvitation(ctx context.Context, req *pb.AcceptInvitationRequest) (*pb.AcceptInvitationResponse, error) {
	session, err := s.a.cfg.Caller(ctx).account()
	if err != nil {
		return nil, err
	}
	i, err := s.open(req.GetCode())
	if err == nil {
		err = s.a.propose(ctx, "", &state.AcceptInvitation{Share: true, Hash: i.Hash, User: session.User})
	}
	if err != nil {
		return nil, err
	}
	v, b := s.a.cfg.Store.View(), &ci.RoleBinding{Tenant: i.Tenant, User: session.User, Role: i.Role}
	return &pb.AcceptInvitationResponse{Binding: wire.RoleBinding(cmp.Or(v.RoleBinding(b), b), v.User(b.User))}, nil
}

// JoinAsGuest accepts an invitation as a new local user.
func (s invitationService) JoinAsGuest(ctx context.Context, req *pb.JoinAsGuestRequest) (*pb.JoinAsGuestResponse, error) {
	i, err := s.open(req.GetCode()) // first, so that a caller without a code proposes nothing
	if err != nil {
		return nil, err
	}
	name := userName(req.GetName())
	if !userNameForm.MatchString(name) {
		return nil, ci.FieldErrorf(ci.Invalid, "name",
			"cannot use %q as a name: use 1 to 40 letters, digits, dots, hyphens and underscores, starting with a letter or digit", name)
	}
	code := id.Secret(tokenBytes)
	op := &state.AcceptInvitation{
		Share: true,
		Hash:  i.Hash, User: name, Link: &ci.Session{ID: ci.TokenID(id.New()), Hash: id.Hash(code)},
		LinkTTL: guestLinkTTL,
	}
	if _, err := s.a.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err != nil {
		return nil, err
	}
	link, err := s.a.storedSession(op.Link.Hash)
	if err != nil {
		return nil, err
	}
	return &pb.JoinAsGuestResponse{User: link.User, SignInPath: "/auth/link?code=" + code}, nil
}

// ConfirmGuest lets a guest's approvals count.
func (s invitationService) ConfirmGuest(ctx context.Context, req *pb.ConfirmGuestRequest) (*pb.ConfirmGuestResponse, error) {
	v, name := s.a.cfg.Store.View(), userName(req.GetUser())
	if u := v.User(name); u != nil && u.Guest != nil {
		if err := s.a.checkSecondPerson(ctx, ci.Actor{Kind: ci.ActorUser, Name: name}, "confirm "+name); err != nil {
			return nil, err
		}
		if s.a.cfg.Caller(ctx).Actor == u.Guest.InvitedBy { // a token without an owner
			return nil, ci.Errorf(ci.Forbidden, "%s invited %s, so another administrator must confirm the account", u.Guest.InvitedBy, name)
		}
	}
	u, err := userService(s).change(ctx, name, &state.ConfirmGuest{User: name})
	return &pb.ConfirmGuestResponse{User: u}, err
}

// checkSecondPerson refuses a caller who is a guest, or who may be the same person as another actor.
func (a *API) checkSecondPerson(ctx context.Context, first ci.Actor, action string) error {
	v, who := a.cfg.Store.View(), a.cfg.Caller(ctx)
	if err := v.User(who.owner()).CheckApprover(); err != nil {
		return err
	}
	others := contributors.Behind(v, first)
	if slices.ContainsFunc(contributors.Behind(v, who.Actor), func(name string) bool { return slices.Contains(others, name) }) {
		return ci.Errorf(ci.Forbidden, "%s is or has invited %s, so another administrator must %s", who.Actor.Name, first.Name, action)
	}
	return nil
}
