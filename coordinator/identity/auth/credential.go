package auth

import (
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/expiry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// credential is an authenticated secret, before a method has been considered.
type credential struct {
	id        ci.TokenID
	principal Principal
}

// holder returns the credential with this secret, while it is valid. The lookup
// is by hash, so its timing reveals nothing about a secret.
func (i *Interceptor) holder(secret string) (credential, error) {
	hash := Hash(secret)
	token := i.cfg.Token(hash)
	switch {
	case token == nil:
		return i.session(secret, hash)
	case i.cfg.Now != nil && expiry.Token(token, i.cfg.Now(), time.Now()):
		return credential{}, i.refuse("the token has expired")
	}
	c := credential{token.ID, Principal{Actor: ci.Actor{Kind: ci.ActorToken, Name: token.User}, Role: token.Role, Tenant: token.Tenant}}
	if token.Owner == "" {
		return c, nil
	}
	var rights ci.Rights
	active := false
	if i.cfg.Users != nil {
		rights, active = i.cfg.Users().Rights(token.Owner, time.Now())
	}
	if !active {
		return credential{}, i.refuse("the user who created the token has no access any more")
	}
	c.principal.Access = &ci.Access{User: token.Owner, Rights: rights.Limit(token.Tenant, token.Role)}
	return c, nil
}

func (i *Interceptor) session(secret, hash string) (credential, error) {
	if i.cfg.Users != nil {
		v, now := i.cfg.Users(), time.Now()
		if s := v.Session(hash, now); s != nil && (s.Kind == ci.SessionBrowser || s.Kind == ci.SessionPersonal) {
			if rights, active := v.Rights(s.User, now); active {
				return credential{s.ID, Principal{
					Actor:  ci.Actor{Kind: ci.ActorUser, Name: s.User},
					Access: &ci.Access{User: s.User, Session: s, Rights: rights.Limit(s.Tenant, s.Role)},
				}}, nil
			}
		}
	}
	switch {
	case strings.HasPrefix(secret, ci.SessionPrefix):
		return credential{}, ci.Errorf(ci.Unauthenticated, "the session has ended; sign in again")
	case strings.HasPrefix(secret, ci.PersonalTokenPrefix):
		return credential{}, ci.Errorf(ci.Unauthenticated, "the personal token has expired or was revoked, or its user must sign in again; run `slipway login`")
	}
	return credential{}, i.refuse("the token is not known here: it is mistyped, revoked, or another cluster's")
}

// recheck returns why a call that began as p must not continue, or nil.
func (i *Interceptor) recheck(secret string, p Principal) error {
	c, err := i.holder(secret)
	if err == nil && p.Access != nil && !c.principal.Access.Rights.Covers(p.Access.Rights) {
		// Clients resume after Unavailable, and the new call is authorized again.
		return ci.Errorf(ci.Unavailable, "the roles of %s changed during the call; try again", p.Actor.Name)
	}
	return err
}

// recheckEvery is how often an idle stream of a user checks its credential. A
// stream also checks before each message, so no data follows a revocation.
const recheckEvery = time.Second

// watch cancels a stream when its credential ends, and returns when ctx does.
func (i *Interceptor) watch(ctx context.Context, cancel context.CancelCauseFunc, secret string, p Principal) {
	tick := time.NewTicker(recheckEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := i.recheck(secret, p); err != nil {
				cancel(err)
				return
			}
		}
	}
}
