package bootstrap

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// rotation is the actor in the audit log, which omits the system's changes.
var rotation = ci.Actor{Kind: ci.ActorToken, Name: "rotate-ca"}

// derivedSecret returns the first token's secret. Every holder of the CA key can compute it.
func derivedSecret(ca *pki.Authority) (string, error) {
	derived, err := ca.Derive("first token")
	return strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(derived)), err
}

// createToken creates the first user's token, unless another member has just created it.
func (c Starter) createToken(ctx context.Context, actor ci.Actor, hash string) error {
	// Members that race must choose the same ID. With two, the secret would survive the revocation of one.
	// The zeros sort it before all later tokens.
	sum := sha256.Sum256([]byte(hash))
	token := ci.Token{ID: ci.TokenID(fmt.Sprintf("00%x", sum[:12])), Hash: hash, User: firstUser, Role: ci.RoleAdmin}
	_, err := c.Node.Propose(ctx, state.Command{Actor: actor, Op: &state.CreateToken{Token: token}})
	if err != nil && c.Store.View().TokenByHash(hash) == nil {
		return err
	}
	return nil
}

// RenewFirstToken adds the first token of the next CA, and puts it into a token file that has the old CA's token.
// A revoked token gets no successor. Every coordinator calls it, any number of times.
func (c Starter) RenewFirstToken(ctx context.Context, old, next *pki.Authority) error {
	oldSecret, oldErr := derivedSecret(old)
	secret, err := derivedSecret(next)
	if err := errors.Join(oldErr, err); err != nil {
		return err
	}
	v := c.Store.View()
	if v.TokenByHash(c.Hash(secret)) == nil {
		if v.TokenByHash(c.Hash(oldSecret)) == nil {
			return nil
		}
		if err := c.createToken(ctx, rotation, c.Hash(secret)); err != nil {
			return err
		}
	}
	stored, err := os.ReadFile(c.TokenFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot read the token file: %w", err)
	}
	if strings.TrimSpace(string(stored)) != oldSecret {
		return nil
	}
	return writeToken(c.TokenFile, secret)
}

// RevokeFirstToken revokes the token that the old CA's key reveals.
func (c Starter) RevokeFirstToken(ctx context.Context, old *pki.Authority) error {
	secret, err := derivedSecret(old)
	if err != nil {
		return err
	}
	token := c.Store.View().TokenByHash(c.Hash(secret))
	if token == nil {
		return nil
	}
	_, err = c.Node.Propose(ctx, state.Command{Actor: rotation, Op: &state.RevokeToken{ID: token.ID}})
	return err
}
