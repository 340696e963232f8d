package doctorcmd

import (
	"context"
	"crypto/tls"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/fleet/doctor"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

const handshakeTimeout = 3 * time.Second

var removedMember = doctor.Finding{
	Check: "cluster", State: doctor.Fail, Found: "the other coordinators refuse this one: it was removed from the cluster",
	Do: "to reuse this host, delete the coordinator's configuration file and everything in its data_dir, " +
		"and join it again with the line that `slipway cluster token create` prints",
}

var removedAgent = doctor.Finding{
	Check: "cluster", State: doctor.Fail, Found: "the coordinators refuse this agent: it was removed from the cluster",
	Do: "to rejoin this host: slipway agent join --force, with a new token",
}

// wasRemoved applies the rule by which a running node detects its removal: no peer accepts its
// certificate, and at least one rejects it. A wrong clock or CA causes a different alert.
func wasRemoved(ctx context.Context, self string, peers []join.Address, cfg *tls.Config) bool {
	rejected := false
	for _, peer := range peers {
		if peer.NodeID == self {
			continue
		}
		err := handshake(ctx, peer.Address, cfg)
		if err == nil {
			return false
		}
		rejected = rejected || strings.Contains(err.Error(), "remote error: tls: bad certificate")
	}
	return rejected
}

// handshake waits for the server's HTTP/2 settings or its alert. It sends no request, because a failed write would hide the alert.
func handshake(ctx context.Context, address string, cfg *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: cfg}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = conn.SetReadDeadline(time.Now().Add(handshakeTimeout))
	if err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}
