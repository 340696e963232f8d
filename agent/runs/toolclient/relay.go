package toolclient

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// restartWait is how long a connection waits for a gateway that is being replaced.
	restartWait = 20 * time.Second
	retryPause  = 50 * time.Millisecond
	// miss answers a lookup whose gateway has crashed. Nx repeats a failed upload, but fails the run on a failed lookup.
	miss = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
)

// dial and listenOnLoopback avoid net.Dial and net.Listen, which would link a DNS resolver into the init.
func dial(socket string) (*net.UnixConn, error) {
	return net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: socket})
}

func listenOnLoopback() (*net.TCPListener, error) {
	return net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
}

// relay forwards connections to a socket until the listener is closed. The tools need a TCP port, and a step
// with network: none has only its own loopback.
func relay(l net.Listener, socket string, observe func(net.Conn) map[string]string) {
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
			connections.Go(func() { forward(tool, socket, observe) })
		}
	}
}

func forward(tool net.Conn, socket string, observe func(net.Conn) map[string]string) {
	defer tool.Close()
	deadline := time.Now().Add(restartWait)
	gateway, err := dial(socket)
	for err != nil && time.Now().Before(deadline) {
		<-time.After(retryPause)
		gateway, err = dial(socket)
	}
	if err != nil {
		return
	}
	defer gateway.Close()
	var unanswered atomic.Bool
	request := observer(func(data []byte) {
		if bytes.HasPrefix(data, []byte("GET /")) {
			unanswered.Store(true)
		}
	})
	response := observer(func([]byte) { unanswered.Store(false) })
	var requests sync.WaitGroup
	requests.Go(func() {
		_ = copyRequests(gateway, io.TeeReader(tool, request), func() map[string]string { return observe(tool) }) // the tool sees the failure
		_ = gateway.CloseWrite()
	})
	_, _ = io.Copy(tool, io.TeeReader(gateway, response))
	if unanswered.Load() {
		_, _ = io.WriteString(tool, miss)
	}
	_ = tool.Close()
	requests.Wait()
}

// observer sees the data that passes through a connection.
type observer func([]byte)

func (o observer) Write(data []byte) (int, error) {
	o(data)
	return len(data), nil
}
