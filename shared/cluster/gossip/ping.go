package gossip

import (
	"context"
	"net"
)

// pingTries allows for lost packets and a busy peer.
const pingTries = 15

// Ping checks that the node at a gossip address answers over UDP. It does not join that node.
func (g *Gossip) Ping(ctx context.Context, address string) error {
	to, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		return err
	}
	for range pingTries {
		_, err = g.list.Ping("", to)
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}
