// Package bootstrap creates what a new cluster needs: its mark in the bucket, the first
// token and the default tenant.
package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

const (
	tokenBytes = 32
	firstUser  = "admin"
	// retryPause is the pause between attempts to prepare a cluster.
	retryPause = 200 * time.Millisecond
)

// Node is this coordinator's Raft node.
type Node interface {
	state.Proposer
	WaitLeader(context.Context) error
	// Verify returns once the local state has everything committed before the call.
	Verify(context.Context) error
}

// Starter prepares the cluster when a coordinator starts. It creates only what is
// missing, so the next start repairs a crash in between or a lost token file.
type Starter struct {
	Node      Node
	Store     interface{ View() *state.View }
	Authority *pki.Authority // may be nil
	Expect    int            // bootstrap_expect
	TokenFile string
	Hash      func(secret string) string // as tokens are stored
	Grants    []string                   // of the default tenant
	Log       *slog.Logger
}

// Start waits for a leader. It returns nil once this node has caught up and the cluster
// has its default tenant and first token.
func (c Starter) Start(ctx context.Context) error {
	err := c.Node.WaitLeader(ctx)
	for err == nil {
		// The leader can be lost at any moment; then wait for the next one.
		if err = c.try(ctx); ci.KindOf(err) != ci.Unavailable || err == nil {
			break
		}
		c.Log.InfoContext(ctx, "cannot serve the cluster yet", "error", err)
		if retry.Pause(ctx, retryPause) {
			err = c.Node.WaitLeader(ctx)
		}
	}
	return err
}

func (c Starter) try(ctx context.Context) error {
	if err := c.Node.Verify(ctx); err != nil {
		return err
	}
	if c.Expect == 0 && c.Authority == nil {
		return nil
	}
	err := c.Prepare(ctx)
	if err != nil {
		return err
	}
	return c.recoverAccess(ctx)
}

// recoverAccess puts a new admin token into the token file if an operator has asked for one with the
// file token.request. A user who can create that file can also read the cluster secret.
func (c Starter) recoverAccess(ctx context.Context) error {
	request := c.TokenFile + ".request"
	_, err := os.Lstat(request)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	secret := id.Secret(tokenBytes)
	token := ci.Token{ID: ci.TokenID(id.New()), Hash: c.Hash(secret), User: firstUser, Role: ci.RoleAdmin}
	actor := ci.Actor{Kind: ci.ActorToken, Name: "token.request"} // the system's changes are not audited
	_, err = c.Node.Propose(ctx, state.Command{Actor: actor, Op: &state.CreateToken{Token: token}})
	if err != nil {
		return err
	}
	err = writeToken(c.TokenFile, secret)
	if err != nil {
		return err
	}
	c.Log.WarnContext(ctx, "created an admin token on request", "token", token.ID, "file", c.TokenFile)
	return os.Remove(request)
}

// Prepare creates the first token, then the default tenant. Once the tenant exists the
// cluster is prepared, and a revoked token stays revoked. Members may call it
// concurrently and reach the same result.
func (c Starter) Prepare(ctx context.Context) error {
	secret, lost, err := c.firstSecret()
	if err != nil {
		return err
	}
	v := c.Store.View()
	prepared, known := v.Tenant(ci.DefaultTenant) != nil, v.TokenByHash(c.Hash(secret)) != nil
	// The only coordinator whose file was lost makes another token.
	mend := prepared && lost && !known && c.Expect == 1
	if mend {
		// The first one was revoked, and whoever it had leaked to still has it.
		secret = id.Secret(tokenBytes)
	}
	if !known && (!prepared || mend) {
		if err := c.createToken(ctx, ci.System, c.Hash(secret)); err != nil {
			return err
		}
		known = true
	}
	// The file comes last: one that is there is never made again, so it must open something.
	if lost && known {
		if err := writeToken(c.TokenFile, secret); err != nil {
			return err
		}
	}
	if prepared {
		return nil
	}
	err = c.propose(ctx, &state.CreateTenant{Tenant: ci.Tenant{ID: ci.DefaultTenant, Grants: c.Grants}})
	if err != nil && c.Store.View().Tenant(ci.DefaultTenant) == nil {
		return err
	}
	return nil
}

func (c Starter) propose(ctx context.Context, op state.Op) error {
	_, err := c.Node.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}

// firstSecret reads the token file, and where that is lost, or was never there, returns
// what belongs into it: the same for all who hold the authority's key.
func (c Starter) firstSecret() (secret string, lost bool, err error) {
	path := c.TokenFile
	data, err := os.ReadFile(path)
	switch {
	case err == nil:
		secret := strings.TrimSpace(string(data))
		if len(secret) < tokenBytes {
			return "", false, ci.Errorf(ci.Invalid, "the token file %s holds no token: remove it, and the next start creates a new one", path)
		}
		return secret, false, nil
	case !errors.Is(err, fs.ErrNotExist):
		return "", false, ci.Errorf(ci.Invalid, "cannot read the token file: %w", err)
	}
	if c.Authority == nil {
		return id.Secret(tokenBytes), true, nil
	}
	secret, err = derivedSecret(c.Authority)
	return secret, true, err
}

// writeToken puts the file in place whole, readable by its owner alone.
func writeToken(path, secret string) error {
	if err := atomicfile.Write(path, []byte(secret+"\n"), 0o600); err != nil {
		return fmt.Errorf("cannot write the token file: %w", err)
	}
	return nil
}
