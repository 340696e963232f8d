package descriptors

import (
	"net"
	"os"
	"syscall"
	"testing"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The test is not parallel, because it takes all descriptors of the process.
func TestAcceptsWithoutFreeDescriptors(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	l := Reserve(inner)
	defer l.Close()
	const clients = 3
	for range clients {
		conn, err := net.Dial("tcp", l.Addr().String())
		check(t, err)
		defer conn.Close()
	}
	if l.Exhausted() {
		t.Fatal("it reports a shortage before there is one")
	}

	var limit syscall.Rlimit
	check(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	check(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 128, Max: limit.Max}))
	defer func() { check(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) }()
	for {
		file, err := os.Open(os.DevNull)
		if err != nil {
			break
		}
		defer file.Close()
	}
	if !l.Exhausted() {
		t.Error("it does not report the shortage")
	}
	for range clients {
		conn, err := l.Accept()
		check(t, err)
		defer conn.Close()
	}
}
