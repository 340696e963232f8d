package dockerproxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
)

// maxFreePorts is the number of ports that one container can leave to the engine's choice.
const maxFreePorts = 1024

// chooseFreePorts replaces the ports that a private engine would choose by ones that are free on the host. Every engine
// begins with the same port, and does not know the others.
func (p *Proxy) chooseFreePorts(ctx context.Context, o object, host *object, version string) error {
	if p.cfg.Private == nil || !p.cfg.Private.HostLoopback {
		return nil
	}
	bindings, err := p.askedPorts(ctx, o, *host, version)
	if err != nil {
		return err
	}
	var probes []io.Closer // stay open, so that no port is chosen twice
	defer func() {
		for _, probe := range probes {
			_ = probe.Close()
		}
	}()
	for port, list := range bindings {
		for i := range list {
			if list[i].HostPort != "" && list[i].HostPort != "0" {
				continue
			}
			if len(probes) == maxFreePorts {
				return fmt.Errorf("a container can publish at most %d ports", maxFreePorts)
			}
			probe, address, err := listenOnFreePort(strings.HasSuffix(port, "/udp"))
			if err != nil {
				return err
			}
			probes = append(probes, probe)
			_, list[i].HostPort, _ = net.SplitHostPort(address.String()) // a listener's address has a port
		}
	}
	if len(probes) == 0 {
		return nil
	}
	return host.setAny("PortBindings", bindings)
}

// askedPorts returns a container's bindings, with one for each port that `docker run -P` publishes.
func (p *Proxy) askedPorts(ctx context.Context, o, host object, version string) (map[string][]portBinding, error) {
	bindings := map[string][]portBinding{}
	asked, err := host.object("PortBindings")
	for _, port := range asked {
		var list []portBinding
		err = errors.Join(err, json.Unmarshal(port.value, &list))
		if len(list) == 0 { // the engine chooses a port for these too
			list = []portBinding{{}}
		}
		bindings[port.key] = list
	}
	if err != nil {
		return nil, err
	}
	all, err := scalar[bool](host, "PublishAllPorts")
	if err != nil || !all {
		return bindings, err
	}
	exposed, err := p.exposedPorts(ctx, o, version)
	for port := range exposed {
		if bindings[port] == nil {
			bindings[port] = []portBinding{{}}
		}
	}
	return bindings, err
}

func (p *Proxy) exposedPorts(ctx context.Context, o object, version string) (map[string]struct{}, error) {
	var image struct {
		Config struct{ ExposedPorts map[string]struct{} }
	}
	name, _ := o.text("Image")                                                          // patchMounts reports an invalid one
	_ = p.callEngine(ctx, http.MethodGet, version+"/images/"+name+"/json", nil, &image) // without the image, the create fails
	exposed := map[string]struct{}{}
	maps.Copy(exposed, image.Config.ExposedPorts)
	own, err := o.object("ExposedPorts")
	for _, port := range own {
		exposed[port.key] = struct{}{}
	}
	return exposed, err
}

func listenOnFreePort(udp bool) (io.Closer, net.Addr, error) {
	const address = "127.0.0.1:0"
	if udp {
		conn, err := net.ListenPacket("udp4", address)
		if err != nil {
			return nil, nil, err
		}
		return conn, conn.LocalAddr(), nil
	}
	listener, err := net.Listen("tcp4", address)
	if err != nil {
		return nil, nil, err
	}
	return listener, listener.Addr(), nil
}
