package toolclient

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// restartWait is how long a connection waits for a gateway that is being replaced.
	restartWait = 20 * time.Second
	retryPause  = 50 * time.Millisecond
)

// relay forwards connections to a socket until the listener is closed. The tools need a TCP port, and a step
// with network: none has only its own loopback.
func relay(l net.Listener, socket string) {
	var connections sync.WaitGroup
	defer connections.Wait()
	for {
		tool, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			<-time.After(retryPause)
		default:
			connections.Go(func() { forward(tool, socket) })
		}
	}
}

func forward(tool net.Conn, socket string) {
	defer tool.Close()
	deadline := time.Now().Add(restartWait)
	gateway, err := net.Dial("unix", socket)
	for err != nil && time.Now().Before(deadline) {
		<-time.After(retryPause)
		gateway, err = net.Dial("unix", socket)
	}
	if err != nil {
		return
	}
	defer gateway.Close()
	var requests sync.WaitGroup
	requests.Go(func() {
		_, _ = io.Copy(gateway, tool) // the tool sees the failure
		_ = gateway.(*net.UnixConn).CloseWrite()
	})
	_, _ = io.Copy(tool, gateway)
	_ = tool.Close()
	requests.Wait()
}
