// Package freeport chooses loopback ports for servers that tests, benchmarks and demos start
// later or restart. A server that can report its own address should listen on port 0 instead.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The ports are below Linux's ephemeral range, so that no outgoing connection takes one.
const first, count = 20_000, 12_000

// claims keeps the garbage collector from closing the sockets that mark ports as reserved.
var claims sync.Map

// Reserve returns n loopback addresses that are unused for TCP and UDP. Until the calling process
// exits, no other call returns them, in this process or another. It needs Linux's abstract sockets.
func Reserve(n int) ([]string, error) {
	var addresses []string
	var err error
	for i, start := 0, rand.IntN(count); len(addresses) < n; i++ {
		if i == count {
			return nil, fmt.Errorf("cannot find a free port: %w", err)
		}
		address := fmt.Sprint("127.0.0.1:", first+(start+i)%count)
		if err = claim(address); err == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses, nil
}

func claim(address string) error {
	mark, err := net.Listen("unix", "@slipway-freeport-"+address)
	if err != nil {
		return err
	}
	if err := probe(address); err != nil {
		return errors.Join(err, mark.Close())
	}
	claims.Store(address, mark)
	return nil
}

func probe(address string) error {
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	udp, err := net.ListenPacket("udp", address)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	return errors.Join(tcp.Close(), udp.Close())
}
