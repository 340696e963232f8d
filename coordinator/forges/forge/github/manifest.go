package github

import (
	"context"
	"fmt"
	"net/url"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

// ConvertManifest exchanges the code of a manifest flow for the App's credentials. GitHub answers
// once for each code, and needs no credentials, so cfg has only URL and CACert.
func ConvertManifest(ctx context.Context, cfg forge.Config, code string) (forge.App, error) {
	web, err := hosted.ParseURL(cfg.URL)
	if err != nil {
		return forge.App{}, err
	}
	network, err := hosted.Network(cfg.CACert)
	if err != nil {
		return forge.App{}, err
	}
	api, err := endpoint{apiURL(web), network}.client(&hosted.Transport{Network: network})
	if err != nil {
		return forge.App{}, err
	}
	app, _, err := api.Apps.CompleteAppManifest(ctx, url.PathEscape(code))
	switch {
	case err != nil:
		return forge.App{}, hosted.Classify(err)
	case app.GetID() <= 0 || app.GetPEM() == "":
		return forge.App{}, fmt.Errorf("%w: the answer has no App ID or no private key", forge.ErrInvalid)
	}
	return forge.App{ID: app.GetID(), WebURL: app.GetHTMLURL(), Key: app.GetPEM(), WebhookSecret: app.GetWebhookSecret()}, nil
}
