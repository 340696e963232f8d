package stepinit

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// PortsFile, in the record directory, lists the ports that pid 1 forwards from the container's loopback to service
// containers. Each line is a port, a space and the target's IP:PORT, so that the init needs no DNS resolver.
const PortsFile = "ports"

// forwardPorts listens on the ports of the PortsFile in dir, if there is one, until the process exits.
func forwardPorts(dir string) error {
	data, err := os.ReadFile(filepath.Join(dir, PortsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(data)) {
		local, remote, _ := strings.Cut(strings.TrimSpace(line), " ")
		port, portErr := strconv.Atoi(local)
		target, err := netip.ParseAddrPort(remote)
		if portErr != nil || err != nil {
			return errors.Join(portErr, err)
		}
		err = forwardPort(net.IPv4(127, 0, 0, 1), port, target)
		if err != nil {
			return err
		}
		// Some clients try only localhost's first address. The container may lack IPv6.
		_ = forwardPort(net.IPv6loopback, port, target)
	}
	return nil
}

func forwardPort(loopback net.IP, port int, target netip.AddrPort) error {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback, Port: port})
	if err != nil {
		return err
	}
	go func() {
		for {
			client, err := listener.AcceptTCP()
			if err != nil { // out of file descriptors
				<-time.After(pollInterval)
				continue
			}
			go forwardConnection(client, target)
		}
	}()
	return nil
}

func forwardConnection(client *net.TCPConn, target netip.AddrPort) {
	defer client.Close()
	var dialer net.Dialer
	server, err := dialer.DialTCP(context.Background(), "tcp", netip.AddrPort{}, target)
	if err != nil {
		_ = client.SetLinger(0) // a reset, which clients retry as they do a refusal
		return
	}
	defer server.Close()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		copyStream(server, client)
	}()
	copyStream(client, server)
	<-sent
}

// copyStream passes on the data and the end of one direction. After an error, it also ends the other direction.
func copyStream(to, from *net.TCPConn) {
	_, err := io.Copy(to, from)
	if err != nil {
		_ = to.Close()
		return
	}
	_ = to.CloseWrite()
}
