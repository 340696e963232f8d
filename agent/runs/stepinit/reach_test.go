package stepinit

import (
	"net"
	"testing"
)

func TestReach(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	at := l.Addr().String()
	if ok, err := Reach(at); !ok || err != nil {
		t.Errorf("somebody listens: %v, %v", ok, err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if ok, err := Reach(at); ok || err != nil {
		t.Errorf("nobody listens: %v, %v", ok, err)
	}
	for _, bad := range []string{"", "localhost:1", "127.0.0.1"} {
		if ok, err := Reach(bad); ok || err == nil {
			t.Errorf("the address %q: %v, %v", bad, ok, err)
		}
	}
}
