package installer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/cluster/preflight"
)

const (
	dialTimeout = 5 * time.Second
	// callTries lets a coordinator finish its start or an election, at one try a second.
	callTries = 30
	// firstUnprivilegedPort is the lowest port that the unit, which has no capabilities, can use.
	firstUnprivilegedPort = 1024
)

// checkPorts names each port on which the coordinator could not listen.
func checkPorts(s *coordinatord.Settings, systemd bool) error {
	var problems []string
	for _, port := range []struct{ network, key, address string }{
		{"tcp", "listen", s.Listen},
		{"tcp", "node_listen", s.NodeListen},
		{"tcp", "gossip_listen", s.GossipListen},
		{"udp", "gossip_listen", s.GossipListen},
		{"tcp", "debug_listen", s.DebugListen},
	} {
		if port.address == "" {
			continue
		}
		socket, err := listen(port.network, port.address, systemd)
		if err != nil {
			problems = append(problems, fmt.Sprintf("%s %s (%s): %v", strings.ToUpper(port.network), port.address, port.key, err))
			continue
		}
		defer socket.Close() // held, so that two settings cannot name one port
	}
	if len(problems) > 0 {
		return ci.Errorf(ci.Unavailable, "the coordinator cannot listen on:\n  %s\nfree these ports, or choose others with --port", strings.Join(problems, "\n  "))
	}
	return nil
}

func listen(network, address string, systemd bool) (socket io.Closer, err error) {
	port, err := strconv.Atoi(portOf(address))
	switch {
	case err != nil || port == 0:
		return nil, errors.New("an installed coordinator needs a fixed port number")
	case systemd && port < firstUnprivilegedPort:
		return nil, fmt.Errorf("the service cannot use ports below %d", firstUnprivilegedPort)
	case network == "udp":
		socket, err = net.ListenPacket(network, address)
	default:
		socket, err = net.Listen(network, address)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, errors.New("the port is in use")
	}
	return socket, preflight.Cause(err)
}

// reach connects to a TCP port, and returns this host's address on that connection.
func reach(ctx context.Context, address string) (netip.Addr, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return netip.Addr{}, preflight.Cause(err)
	}
	defer conn.Close()
	return localAddress(conn), nil
}

// running reports whether a coordinator of this host's cluster serves the node port.
func (in *installation) running(ctx context.Context) bool {
	dialer := tls.Dialer{Config: pki.Pin(in.secret.Authority.Pin()), NetDialer: &net.Dialer{Timeout: dialTimeout}}
	conn, err := dialer.DialContext(ctx, "tcp", concrete(in.settings.NodeListen, loopback))
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// call makes a preflight call, and repeats it while the coordinator is unavailable.
func (in *installation) call(ctx context.Context, address string, probe *preflight.Probe) (*preflight.Response, error) {
	req := preflight.Request{Token: in.token.String(), Probe: probe}
	interrupted, err := pki.LoadRequest(in.dataFile(daemon.JoinKey))
	if err == nil {
		req.CSR = interrupted.CSR()
	}
	for try := 1; ; try++ {
		res, err := preflight.Call(ctx, address, in.token.Pin, req)
		if err == nil || ci.KindOf(err) != ci.Unavailable || try == callTries {
			return res, err
		}
		if try == 1 {
			in.progress("waiting: %v", err)
		}
		if !retry.Pause(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}

// checkNetwork tests every port between this host and each coordinator, in both directions.
// A voter that only the leader reaches would cost the quorum when that leader fails.
func (in *installation) checkNetwork(ctx context.Context, cluster *preflight.Response, local netip.Addr) error {
	s := in.settings
	own := preflight.Probe{
		Node:   cmp.Or(s.NodeAdvertise, concrete(s.NodeListen, local)),
		Gossip: cmp.Or(s.GossipAdvertise, concrete(s.GossipListen, local)),
	}
	var problems []string
	for _, peer := range cluster.Coordinators {
		if peer.Node == own.Node {
			continue // this host's predecessor, which gossip has not forgotten yet
		}
		in.progress("checking the ports between this host and %s", peer.Node)
		found, err := in.checkPeer(ctx, cluster, peer, own)
		if err != nil {
			return err
		}
		problems = append(problems, found...)
	}
	if len(problems) > 0 {
		return ci.Errorf(ci.Unavailable, "coordinators must reach each other's node and gossip ports:\n  %s\nopen these ports, or pass --address if the cluster reaches this host at another address",
			strings.Join(problems, "\n  "))
	}
	return nil
}

func (in *installation) checkPeer(ctx context.Context, cluster *preflight.Response, peer preflight.Coordinator, own preflight.Probe) (problems []string, err error) {
	_, err = reach(ctx, peer.Node)
	if err != nil {
		return []string{fmt.Sprintf("this host cannot reach TCP %s (%v)", peer.Node, err)}, nil
	}
	_, err = reach(ctx, peer.Gossip)
	if err != nil {
		problems = append(problems, fmt.Sprintf("this host cannot reach TCP %s (%v)", peer.Gossip, err))
	}
	unreachable, err := in.probeBack(ctx, peer, own)
	if err != nil {
		return nil, err
	}
	for _, port := range unreachable {
		problems = append(problems, fmt.Sprintf("the coordinator at %s cannot reach this host at %s", peer.Node, port))
	}
	if len(unreachable) > 0 {
		return problems, nil // the reply to a ping might not arrive either
	}
	node, err := gossip.Start(gossip.Config{
		NodeName: "installer", Bind: in.settings.GossipListen, Advertise: own.Gossip,
		Key: cluster.GossipKey, Other: cluster.OtherGossipKey, Cluster: cluster.Cluster, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return nil, err
	}
	err = node.Ping(ctx, peer.Gossip)
	if err != nil {
		problems = append(problems, fmt.Sprintf("this host cannot reach UDP %s (no reply)", peer.Gossip))
	}
	return problems, node.Close()
}

// probeBack has a coordinator connect to this host, and returns the ports that it cannot reach.
func (in *installation) probeBack(ctx context.Context, peer preflight.Coordinator, own preflight.Probe) ([]string, error) {
	target, err := preflight.Listen(in.settings.NodeListen, in.settings.GossipListen)
	if err != nil {
		return nil, err
	}
	defer target.Close()
	own.Nonce = target.Nonce
	res, err := in.call(ctx, peer.Node, &own)
	if err != nil {
		return nil, err
	}
	if !target.Received() {
		return append(res.Unreachable, "UDP "+own.Gossip), nil
	}
	return res.Unreachable, nil
}
