package scheduler

import (
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestAttemptRecordsItsSecretVersions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.must(&state.RegisterAgent{Agent: ci.Agent{
			ID: "host", Name: "host", BootID: "b", Queues: []string{"default"}, Executors: []string{"process"}, Capabilities: ci.Capabilities(),
			Slots: 4, Capacity: ci.Resources{MilliCPU: 8000, Memory: 8 << 30}, State: ci.AgentReady,
		}})
		b.must(&state.PutDataKeys{Keys: []ci.DataKey{{ID: "key", Tenant: "t", WrappedBy: "k", Wrapped: []byte("w")}}})
		afterSetting := func(run ci.RunID, secret string) string {
			b.must(&state.SetSecret{ID: ci.SecretID{Tenant: "t", Kind: ci.SecretValue, Name: secret}, Value: ci.Sealed{Key: "key", Data: []byte("v")}})
			b.single(run, "", func(s *ci.Step) { s.Secrets = []ci.SecretRef{{Name: "TOKEN", Env: "TOKEN"}} })
			b.placed(run, "host")
			return b.last(run).SecretVersions
		}
		b.schedule(func(*Scheduler) {
			first := afterSetting("a", "TOKEN")
			unchanged := afterSetting("b", "OTHER")
			replaced := afterSetting("c", "TOKEN")
			if first != unchanged || first == replaced {
				t.Errorf("got %q, then %q with another secret, and %q with a new version", first, unchanged, replaced)
			}
		})
	})
}
