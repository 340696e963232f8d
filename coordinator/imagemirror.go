package coordinator

import (
	"net/http"

	"github.com/slipway-ci/slipway/coordinator/builds/mirror"
	"github.com/slipway-ci/slipway/coordinator/state"
)

// wireMirror creates the mirror of public images. It must run after wireMetrics.
func (c *coordinator) wireMirror() {
	c.mirror = mirror.New(mirror.Config{
		Bucket: c.bucket, Prefix: c.key("") + "mirror/", Open: c.vault.Open, Peers: c.node.Transport(),
		Settings: func() state.ImageMirror { return state.ImageMirrorOf(c.store.View()) },
		Admit: func(r *http.Request) error {
			_, err := c.dispatch.AgentOf(r)
			if err != nil {
				return err
			}
			return c.checkStarted()
		},
		Leader: func() string {
			leader, known := c.node.LeaderID()
			if !known || leader == c.identity.NodeID {
				return ""
			}
			return "https://" + leader
		},
		Offline: !c.cfg.ReachRegistries, Metrics: c.metricSet, Log: c.cfg.Log,
	})
}
