package preflight

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
)

const (
	probeTimeout = 5 * time.Second
	nonceBytes   = 16
	// datagrams is the number of UDP packets in a probe, because a single one may be lost.
	datagrams = 5
)

// Probe names the ports of a joining host. Its TCP ports send Nonce, which tells them from
// those of another host at the same address, and its UDP port expects Nonce.
type Probe struct {
	Node   string `json:"node"`
	Gossip string `json:"gossip"`
	Nonce  string `json:"nonce"`
}

// Run connects to the host, and describes each TCP port that it cannot reach.
// Only the host can tell whether the UDP packets arrive; see Target.Received.
func (p Probe) Run(ctx context.Context) (unreachable []string) {
	p.sendDatagrams(ctx)
	addresses := []string{p.Node, p.Gossip}
	errs := make([]error, len(addresses))
	var dials sync.WaitGroup
	for i, address := range addresses {
		dials.Go(func() { errs[i] = p.readNonce(ctx, address) })
	}
	dials.Wait()
	for i, err := range errs {
		if err != nil {
			unreachable = append(unreachable, fmt.Sprintf("TCP %s (%v)", addresses[i], err))
		}
	}
	return unreachable
}

func (p Probe) readNonce(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return Cause(err)
	}
	defer conn.Close()
	err = conn.SetDeadline(time.Now().Add(probeTimeout))
	if err != nil {
		return err
	}
	got := make([]byte, len(p.Nonce))
	_, err = io.ReadFull(conn, got)
	if err != nil || string(got) != p.Nonce {
		return errors.New("another host or program answers there")
	}
	return nil
}

func (p Probe) sendDatagrams(ctx context.Context) {
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "udp", p.Gossip)
	if err != nil {
		return // the host notices that nothing arrives
	}
	defer conn.Close()
	for range datagrams {
		_, _ = conn.Write([]byte(p.Nonce)) // likewise
	}
}

// Cause removes the operation and the addresses from a network error.
func Cause(err error) error {
	op, isOp := errors.AsType[*net.OpError](err)
	if isOp {
		return op.Err
	}
	return err
}

// Target answers one probe on the ports that the coordinator will use.
type Target struct {
	// Nonce goes into the Probe.
	Nonce     string
	packets   net.PacketConn
	listeners []net.Listener
	serving   sync.WaitGroup
}

// Listen opens the node port and the gossip port.
func Listen(node, gossip string) (*Target, error) {
	packets, err := net.ListenPacket("udp", gossip)
	if err != nil {
		return nil, err
	}
	t := &Target{Nonce: id.Secret(nonceBytes), packets: packets}
	for _, address := range []string{node, gossip} {
		ln, err := net.Listen("tcp", address)
		if err != nil {
			return nil, errors.Join(err, t.Close())
		}
		t.listeners = append(t.listeners, ln)
		t.serving.Go(func() { t.serve(ln) })
	}
	return t, nil
}

func (t *Target) serve(ln net.Listener) {
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		_, _ = conn.Write([]byte(t.Nonce)) // the coordinator reports a failure
		_ = conn.Close()
	}
}

// Received reports whether a UDP packet of the probe has arrived. Call it after the probe.
func (t *Target) Received() bool {
	err := t.packets.SetReadDeadline(time.Now().Add(probeTimeout))
	packet := make([]byte, len(t.Nonce)+1)
	for err == nil {
		var n int
		n, _, err = t.packets.ReadFrom(packet)
		if string(packet[:n]) == t.Nonce {
			return true
		}
	}
	return false
}

// Close releases the ports.
func (t *Target) Close() error {
	errs := []error{t.packets.Close()}
	for _, ln := range t.listeners {
		errs = append(errs, ln.Close())
	}
	t.serving.Wait()
	return errors.Join(errs...)
}
