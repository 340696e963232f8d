// Package drivers opens the implementation of package forge that a configuration names.
package drivers

import (
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/git"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github"
)

// Open validates cfg and returns its forge, without sending a request. Keep the
// result for as long as cfg is current: it holds connections, caches, tokens and
// the state of the rate limit.
func Open(cfg forge.Config) (forge.Forge, error) {
	switch cfg.Kind {
	case forge.GitHub:
		return github.New(cfg)
	case forge.Gitea:
		return gitea.New(cfg)
	case forge.Git:
		return git.New(cfg)
	default:
		return nil, fmt.Errorf("%w: unknown kind of forge %q; use github, gitea or git", forge.ErrInvalid, cfg.Kind)
	}
}
