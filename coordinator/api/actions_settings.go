package api

import (
	"cmp"
	"context"
	"crypto/x509"
	"math"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reseal"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// actionsService serves ActionsService.
type actionsService struct{ a *API }

// GetActionsSettings returns the settings for GitHub Actions workflows, without the token.
func (s actionsService) GetActionsSettings(context.Context, *pb.GetActionsSettingsRequest) (*pb.GetActionsSettingsResponse, error) {
	return &pb.GetActionsSettingsResponse{Settings: s.message()}, nil
}

// SetActionsSettings changes the settings that the request names.
func (s actionsService) SetActionsSettings(ctx context.Context, req *pb.SetActionsSettingsRequest) (*pb.SetActionsSettingsResponse, error) {
	defer s.a.editing.lock("actions")()
	err := s.mergeSettings(req)
	if err != nil {
		return nil, err
	}
	settings := state.ActionsSettingsOf(s.a.cfg.Store.View())
	if host := cmp.Or(strings.TrimRight(req.GetHost(), "/"), state.DefaultActionsHost); req.Host != nil && host != settings.Host {
		settings = state.ActionsSettings{Host: host, Allow: settings.Allow, Runners: settings.Runners}
	}
	if req.Token != nil {
		if err := s.setToken(ctx, &settings, req.GetToken()); err != nil {
			return nil, err
		}
	}
	if req.PublicToken != nil {
		sealed, err := s.seal(ctx, "public_token", settings.PublicTokenPurpose(), settings.PublicToken, req.GetPublicToken())
		if err != nil {
			return nil, err
		}
		settings.PublicToken = sealed
	}
	if pem := req.GetCaPem(); pem != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(pem)) {
		return nil, ci.FieldErrorf(ci.Invalid, "ca_pem", "the CA certificates are not in PEM format")
	}
	settings.CACert, settings.Username = *cmp.Or(req.CaPem, &settings.CACert), *cmp.Or(req.Username, &settings.Username)
	if req.Shared != nil {
		settings.Shared = req.GetShared().GetPatterns()
	}
	if req.Allow != nil {
		settings.Allow = req.GetAllow().GetPatterns()
	}
	if req.Runners != nil {
		settings.Runners, err = actionsRunners(req.GetRunners().GetRunners(), settings.Runners)
		if err != nil {
			return nil, err
		}
	}
	if err := settings.Check(); err != nil {
		return nil, err
	}
	changed, err := s.a.save(ctx, &state.SetActionsSettings{Settings: settings})
	if err != nil {
		return nil, err
	}
	return &pb.SetActionsSettingsResponse{Settings: s.message(), Changed: changed}, nil
}

// mergeSettings enforces base.
func (s actionsService) mergeSettings(req *pb.SetActionsSettingsRequest) error {
	const what = "the configuration of Actions"
	current := s.message()
	hasCredential := req.Token != nil || req.PublicToken != nil || req.CaPem != nil
	if hasCredential && req.GetBase() != nil && req.GetBase().GetHost() != current.GetHost() {
		return errChangedSinceRead(what + " (host)") // a token must not reach another host than the caller has read
	}
	settingsOf := func(m *pb.ActionsSettings) *pb.SetActionsSettingsRequest {
		return &pb.SetActionsSettingsRequest{
			Host: new(m.GetHost()), Username: new(m.GetUsername()), Runners: &pb.ActionsRunners{Runners: m.GetRunners()},
			Shared: &pb.ActionPatterns{Patterns: m.GetShared()}, Allow: &pb.ActionPatterns{Patterns: m.GetAllow()},
		}
	}
	return mergeEdit(req, req.GetBase(), current, settingsOf, what)
}

// actionsRunners converts the runners that replace stored. It refuses to add one with the labels of another, because
// only the first would get jobs.
func actionsRunners(messages []*pb.ActionsRunner, stored []ci.ActionsRunner) (runners []ci.ActionsRunner, _ error) {
	labelsOf := func(r ci.ActionsRunner) string { return strings.Join(slices.Sorted(slices.Values(r.Labels)), ", ") }
	allowed := map[string]int{}
	for _, r := range stored {
		allowed[labelsOf(r)]++
	}
	count := map[string]int{}
	for i, m := range messages {
		r, err := actionsRunner(m)
		if err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, "runners", "runner %d: %w", i+1, err)
		}
		labels := labelsOf(r)
		count[labels]++
		err = checkNew(true, count[labels] > max(allowed[labels], 1), "a runner with the labels "+ci.Cut(labels, maxLabel))
		if err != nil {
			return nil, err
		}
		runners = append(runners, r)
	}
	return runners, nil
}

func (s actionsService) setToken(ctx context.Context, settings *state.ActionsSettings, token string) (err error) {
	if token == "" {
		settings.Username, settings.Shared = "", nil
	}
	settings.Token, err = s.seal(ctx, "token", settings.TokenPurpose(), settings.Token, token)
	return err
}

// seal encrypts the token of a request's field, which replaces stored. It returns nil for an empty token.
func (s actionsService) seal(ctx context.Context, field, purpose string, stored *ci.Sealed, token string) (sealed *ci.Sealed, _ error) {
	if token == "" {
		return sealed, nil
	}
	if len(token) > ci.MaxSecretSize || strings.ContainsAny(token, "\x00\r\n") {
		return nil, ci.FieldErrorf(ci.Invalid, field, "the token must be one line of at most %d KiB", ci.MaxSecretSize>>10)
	}
	value, err := s.a.cfg.Vault.Seal(ctx, "", purpose, []byte(token))
	reseal.Keep(ctx, s.a.cfg.Vault, "", purpose, stored, &value)
	return &value, err
}

func actionsRunner(m *pb.ActionsRunner) (ci.ActionsRunner, error) {
	resources, err := runnerResources(m.GetResources())
	r := ci.ActionsRunner{Image: m.GetImage(), Queue: m.GetQueue(), Tags: m.GetTags(), User: m.GetUser(), Resources: resources}
	for _, label := range m.GetLabels() {
		r.Labels = append(r.Labels, strings.ToLower(label))
	}
	return r, cmp.Or(err, spec.CheckImage(r.Image), spec.CheckUser(r.User))
}

func runnerResources(res *pb.Resources) (ci.Resources, error) {
	for _, n := range []float64{res.GetCpu(), res.GetMemory(), res.GetDisk(), res.GetPids()} {
		if math.IsNaN(n) || n < 0 || n > 1<<50 {
			return ci.Resources{}, ci.Errorf(ci.Invalid, "%g is not an amount of a resource", n)
		}
	}
	return ci.Resources{
		MilliCPU: int64(math.Round(res.GetCpu() * 1000)), Memory: int64(res.GetMemory()), Disk: int64(res.GetDisk()), Pids: int64(res.GetPids()),
	}, nil
}

func (s actionsService) message() *pb.ActionsSettings {
	settings := state.ActionsSettingsOf(s.a.cfg.Store.View())
	m := &pb.ActionsSettings{
		Host: settings.Host, CustomCa: settings.CACert != "", Username: settings.Username, HasToken: settings.Token != nil,
		Shared: settings.Shared, Allow: settings.Allow, DefaultImage: ci.DefaultActionsImage, HasPublicToken: settings.PublicToken != nil,
	}
	for _, r := range settings.Runners {
		m.Runners = append(m.Runners, &pb.ActionsRunner{
			Labels: r.Labels, Image: r.Image, User: r.User, Queue: r.Queue, Tags: r.Tags, Resources: wire.Resources(r.Resources),
		})
	}
	return m
}
