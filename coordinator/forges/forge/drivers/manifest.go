package drivers

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github"
)

// ConvertManifest exchanges the code of GitHub's manifest flow for the new App's credentials.
func ConvertManifest(ctx context.Context, cfg forge.Config, code string) (forge.App, error) {
	return github.ConvertManifest(ctx, cfg, code)
}
