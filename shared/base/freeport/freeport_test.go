//go:build linux

package freeport

import (
	"net"
	"testing"
)

func TestAnAddressIsReservedOnceAndStaysUsable(t *testing.T) {
	addresses, err := Reserve(2)
	if err != nil || len(addresses) != 2 || addresses[0] == addresses[1] {
		t.Fatalf("Reserve: %v, %v", addresses, err)
	}
	for _, address := range addresses {
		if claim(address) == nil {
			t.Errorf("%s was reserved twice", address)
		}
		if err := probe(address); err != nil {
			t.Errorf("a server cannot listen on %s: %v", address, err)
		}
	}
}

func TestAnAddressInUseIsNotReserved(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if claim(server.Addr().String()) == nil {
		t.Error("the address of a running server was reserved")
	}
}
