package links

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// RunnerHost returns a forge by name, for its own runners.
func (s *Service) RunnerHost(ctx context.Context, name string) (forge.RunnerHost, error) {
	o, err := s.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return o.runnerHost()
}

func (o *Opened) runnerHost() (forge.RunnerHost, error) {
	host, ok := o.Hosted.(forge.RunnerHost)
	if !ok {
		return nil, fmt.Errorf("%w: forge %s has no self-hosted runners", forge.ErrInvalid, o.row.Name)
	}
	return host, nil
}

// jobHookURL differs from the URL of a link's webhook, so that neither replaces the other. An App has only one webhook.
func (s *Service) jobHookURL(f *ci.Forge) string {
	if f.AppID != 0 {
		return s.HookURL(f.Name)
	}
	return s.HookURL(f.Name) + "?jobs"
}

// InstallJobWebhook makes the forge report the jobs of a label's scope. It returns the webhook's URL, or "" if the
// forge cannot reach the cluster.
func (s *Service) InstallJobWebhook(ctx context.Context, key ci.LabelKey) (url string, _ error) {
	o, err := s.Open(ctx, key.Forge)
	if err != nil {
		return "", err
	}
	host, err := o.runnerHost()
	if err != nil || unreachable(s.URL(), o.row.URL) {
		return "", err
	}
	url = s.jobHookURL(o.row)
	return url, host.InstallJobWebhook(ctx, key.Scope, url, o.WebhookSecret)
}

// JobWebhookMoved reports whether the cluster's public URL is no longer that of a label's webhook.
func (s *Service) JobWebhookMoved(l *ci.ServedLabel) bool {
	f := s.cfg.Store.View().Forge(l.Key.Forge)
	return f != nil && s.cfg.PublicURL != "" && l.Webhook != s.jobHookURL(f)
}
