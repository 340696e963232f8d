package engines

import (
	"context"
	"maps"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// network returns what an engine gets of the host's network setting.
func (k Key) network() hostnet.Network {
	if k.ProxyLogin {
		return hostnet.Current()
	}
	return hostnet.Current().WithoutLogin()
}

// networkRevision is the file with the revision of the network setting that the engine has started with.
func (p paths) networkRevision() string { return filepath.Join(p.Dir, "network") }

// settingsFor returns the settings of an engine that is about to start, and records their revision.
func (m *Manager) settingsFor(ctx context.Context, key Key, p paths) (settings, error) {
	n := key.network()
	variables := map[string]string{}
	maps.Copy(variables, m.cfg.StepEnv)
	maps.Copy(variables, n.ProxyVariables(m.cfg.StepEnv))
	s, err := readSettings(ctx, m.cfg.HostSocket, variables)
	if err != nil {
		return s, err
	}
	s.CABundle = n.BundleFile
	return s, os.WriteFile(p.networkRevision(), []byte(n.Revision()), 0o600)
}

// stopOutdated stops an idle engine that has another network setting. It would otherwise keep that for as long as steps arrive.
func (m *Manager) stopOutdated(ctx context.Context, key Key, p paths) error {
	revision, _ := os.ReadFile(p.networkRevision()) // an engine without the file has no setting
	if string(revision) == key.network().Revision() {
		return nil
	}
	_, err := statusOf(ctx, p)
	if err != nil {
		return nil // it does not run
	}
	return unlessInUse(m.stop(ctx, p, false))
}
