package forgerunners

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// DefaultMax limits the runners of a label that sets no limit, and with them the cost of a flood of jobs.
const DefaultMax = 20

// Locate returns the key of a label, given the URL of an organization or a repository. forgeName may be empty.
func Locate(v *state.View, address, forgeName, label string) (ci.LabelKey, error) {
	var found []ci.LabelKey
	for _, f := range v.Forges() {
		scope, ok := forge.ScopeFromURL(f.URL, address)
		if ok && cmp.Or(forgeName, f.Name) == f.Name {
			found = append(found, ci.LabelKey{Forge: f.Name, Scope: scope, Label: label})
		}
	}
	switch {
	case len(found) == 0:
		return ci.LabelKey{}, ci.FieldErrorf(ci.Invalid, "url",
			"%q is not the URL of an organization or a repository on a forge of this cluster, such as https://github.com/acme; `slipway forge ls` lists the forges",
			ci.Cut(ci.RedactRepo(address), 200))
	case len(found) > 1:
		return ci.LabelKey{}, ci.FieldErrorf(ci.Invalid, "forge", "the forges %s and %s both serve that URL: choose one with --forge", found[0].Forge, found[1].Forge)
	}
	return found[0], nil
}

// Request describes a label to add or to change.
type Request struct {
	Label ci.ServedLabel
	// ClusterAdmin says that the caller administers the whole cluster. Any other caller proves with
	// ForgeToken that they may add runners to the label's scope, whose jobs bring their secrets.
	ClusterAdmin bool
	ForgeToken   string
}

// Draft validates a request without contacting the forge, and returns the label that it would add to v.
func Draft(v *state.View, req Request) (*ci.ServedLabel, error) {
	l := req.Label
	l.Max = cmp.Or(l.Max, DefaultMax)
	old := state.ServedLabelOf(v, l.Key)
	if old != nil {
		l.Webhook, l.WebhookStale = old.Webhook, old.WebhookStale
	}
	err := cmp.Or(state.CheckServedLabel(v, &l), req.checkImage("image", l.Image), req.checkImage("runner_image", l.RunnerImage))
	if err != nil {
		return nil, err
	}
	forgeURL := v.Forge(l.Key.Forge).URL
	if isLoopback(forgeURL) {
		return nil, ci.FieldErrorf(ci.Invalid, "url",
			"a runner is a container, and cannot reach the forge at %s; add the forge with an address that is not on loopback", forgeURL)
	}
	return &l, nil
}

func isLoopback(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// checkImage guards the cluster's registry, which lets a runner pull the images that its label names.
func (req Request) checkImage(field, image string) error {
	owner, name, inCluster := ci.ClusterImage(image)
	switch {
	case !inCluster:
		return nil
	case owner != req.Label.Tenant && !req.ClusterAdmin:
		return ci.FieldErrorf(ci.Forbidden, field, "%s is not an image of tenant %s", image, req.Label.Tenant)
	case !strings.Contains(name, "@"):
		return ci.FieldErrorf(ci.Invalid, field,
			"name %s by its digest, as NAME@sha256:...: a runner is untrusted, and resolves no tags of the cluster's registry; `slipway image ls` lists the digests", image)
	}
	return nil
}

// Prepare checks the caller's and Slipway's access to the forge, and installs the webhook. It returns the label to
// store. warning says why only polling will find the jobs, if that is so.
func (s *Service) Prepare(ctx context.Context, req Request) (_ *ci.ServedLabel, warning string, _ error) {
	key := req.Label.Key
	host, err := s.cfg.Forges.RunnerHost(ctx, key.Forge)
	if err != nil {
		return nil, "", links.Explain("url", err)
	}
	// This comes first, or errors would reveal what Slipway can see, and what other tenants serve.
	err = req.authorize(ctx, host)
	if err != nil {
		return nil, "", err
	}
	l, err := Draft(s.cfg.Store.View(), req)
	if err != nil {
		return nil, "", err
	}
	err = host.CheckRunnerAccess(ctx, key.Scope)
	if forge.Temporary(err) {
		return nil, "", links.Explain("url", err)
	}
	if err != nil {
		return nil, "", ci.FieldErrorf(ci.Invalid, "url", "cannot serve the jobs of %s: %w", key.Scope, err)
	}
	webhook, err := s.cfg.Forges.InstallJobWebhook(ctx, key)
	switch {
	case err != nil:
		warning = fmt.Sprintf("cannot install the webhook, so jobs start later, when polling finds them: %v", err)
	case webhook == "":
		warning = "the forge cannot reach the cluster, so jobs start later, when polling finds them; set public_url on the coordinators"
	default:
		l.Webhook, l.WebhookStale = webhook, false
	}
	return l, warning, nil
}

func (req Request) authorize(ctx context.Context, host forge.RunnerHost) error {
	key := req.Label.Key
	switch {
	case req.ClusterAdmin && req.ForgeToken == "":
		return nil
	case req.ForgeToken == "":
		return ci.FieldErrorf(ci.Forbidden, "forge_token",
			"to serve the jobs of %s, prove that you may add runners there: pass your own access token for %s with --token-file. Slipway uses it once and does not store it",
			key.Scope, key.Forge)
	}
	err := host.VerifyRunnerAdmin(ctx, key.Scope, req.ForgeToken)
	if errors.Is(err, forge.ErrDenied) {
		return ci.FieldErrorf(ci.Forbidden, "forge_token", "cannot serve the jobs of %s: your token may not manage the runners there", key.Scope)
	}
	return links.Explain("forge_token", err)
}

// RemoveWebhook removes the webhook of a former label unless another label uses it. warning says why that has failed, if it has.
func (s *Service) RemoveWebhook(ctx context.Context, old *ci.ServedLabel) (warning string) {
	used := slices.ContainsFunc(state.ServedLabels(s.cfg.Store.View()), func(l *ci.ServedLabel) bool {
		return l.Key.Forge == old.Key.Forge && l.Key.Scope == old.Key.Scope && l.Webhook == old.Webhook
	})
	if old.Webhook == "" || used {
		return ""
	}
	host, err := s.cfg.Forges.RunnerHost(ctx, old.Key.Forge)
	if err == nil {
		err = host.RemoveJobWebhook(ctx, old.Key.Scope, old.Webhook)
	}
	if err != nil {
		return fmt.Sprintf("cannot remove the webhook %s: %v; delete it in the settings of %s", old.Webhook, err, old.Key.Scope)
	}
	return ""
}

// repairWebhook installs a label's webhook again after the public URL or the secret has changed.
func (s *Service) repairWebhook(ctx context.Context, l *ci.ServedLabel) error {
	if l.Webhook == "" || (!l.WebhookStale && !s.cfg.Forges.JobWebhookMoved(l)) {
		return nil
	}
	webhook, err := s.cfg.Forges.InstallJobWebhook(ctx, l.Key)
	if err == nil {
		err = s.propose(ctx, &state.SetLabelWebhook{Key: l.Key, URL: webhook})
	}
	if err != nil {
		return fmt.Errorf("cannot update the webhook: %w", err)
	}
	warning := s.RemoveWebhook(ctx, l)
	if warning != "" {
		s.cfg.Log.WarnContext(ctx, "cannot remove a replaced webhook", "error", warning)
	}
	return nil
}
