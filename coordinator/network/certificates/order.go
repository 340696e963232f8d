package certificates

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// orderTimeout is shorter than the first backoff, so two leaders never order the same certificate concurrently.
const orderTimeout = 90 * time.Second

// obtain orders a certificate with a new key. Its error is the text that users see.
func (l *Leader) obtain(ctx context.Context, settings *state.ACME, id state.CertificateID) (*state.KeyPair, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	signer, err := accountKey(ctx, l.Vault, settings)
	if err != nil {
		return nil, 0, err
	}
	key, encoded, err := newKey()
	if err != nil {
		return nil, 0, err
	}
	ca := dial(settings)
	defer ca.close()
	solvers := map[string]acmez.Solver{acme.ChallengeTypeHTTP01: hostSolver{}}
	if id.Tenant == "" {
		solvers = map[string]acmez.Solver{acme.ChallengeTypeTLSALPN01: coordinatorSolver{l, id}}
	}
	account := acme.Account{Status: acme.StatusValid, Location: settings.Account, PrivateKey: signer}
	csr, err := acmez.NewCSR(key, []string{id.Name})
	if err != nil {
		return nil, 0, err
	}
	order, err := acmez.OrderParametersFromCSR(account, csr)
	if err != nil {
		return nil, 0, err
	}
	order.Profile = settings.Profile
	order.Replaces = ca.replaced(ctx, state.HTTPSOf(l.Source.View()).Certificate(id))
	issuer := &acmez.Client{Client: ca.Client, ChallengeSolvers: solvers}
	chains, err := issuer.ObtainCertificate(ctx, order)
	if order.Replaces != nil && refusedOrder(err) { // for example, another account has ordered the old certificate
		order.Replaces = nil
		chains, err = issuer.ObtainCertificate(ctx, order)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, 0, fmt.Errorf("the CA has not finished the order within %s", orderTimeout)
	case err != nil:
		return nil, ca.retryAfter, errors.New(explain(err) + remedy(err, id))
	case len(chains) == 0:
		return nil, 0, errors.New("the CA has returned no certificate")
	}
	issued, err := Parse(string(chains[0].ChainPEM), string(encoded), time.Now())
	if err != nil {
		return nil, 0, fmt.Errorf("the CA has returned an unusable certificate: %w", err)
	}
	pair, err := issued.Seal(ctx, l.Vault, id)
	if err != nil {
		return nil, 0, err
	}
	return &pair, 0, nil
}

// refusedOrder reports whether the CA has refused a request itself, and not because of a validation or a rate limit.
func refusedOrder(err error) bool {
	problem, answered := errors.AsType[acme.Problem](err)
	_, validation := problem.Resource.(acme.Authorization)
	return answered && !validation && problem.Type != acme.ProblemTypeRateLimited
}

func remedy(err error, id state.CertificateID) string {
	problem, _ := errors.AsType[acme.Problem](err)
	_, validation := problem.Resource.(acme.Authorization)
	switch {
	case problem.Type == acme.ProblemTypeAccountDoesNotExist:
		return "; an administrator can register again with `slipway acme set --agree-to-terms`"
	case problem.Type == acme.ProblemTypeCAA:
		return "; allow the CA in the domain's CAA records"
	case !validation:
		return ""
	case id.Tenant == "":
		return "; point the name's DNS records at the coordinators, and pass TCP port 443 through to their API"
	}
	return "; point the name's A and AAAA records at the environment's hosts, and forward port 80 to their proxies"
}

// hostSolver has nothing to present: every host of the environment derives the answer from the account's thumbprint.
type hostSolver struct{}

// Present implements acmez.Solver.
func (hostSolver) Present(context.Context, acme.Challenge) error { return nil }

// CleanUp implements acmez.Solver.
func (hostSolver) CleanUp(context.Context, acme.Challenge) error { return nil }

// coordinatorSolver publishes a challenge in the state, because the CA may reach any coordinator.
type coordinatorSolver struct {
	leader *Leader
	id     state.CertificateID
}

// Present implements acmez.Solver. It gives the followers time to apply the entry.
func (s coordinatorSolver) Present(ctx context.Context, c acme.Challenge) error {
	if err := s.leader.propose(ctx, &state.SetCertificateChallenge{ID: s.id, KeyAuthorization: c.KeyAuthorization}); err != nil {
		return ci.Errorf(ci.KindOf(err), "cannot publish the challenge: %w", err)
	}
	select {
	case <-time.After(time.Second):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// CleanUp implements acmez.Solver. The end of the order removes the challenge.
func (coordinatorSolver) CleanUp(context.Context, acme.Challenge) error { return nil }
