package dockerproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path"
	"regexp"
	"strings"
)

// Private describes a private engine, whose files and network are not those of the step.
type Private struct {
	// Control is the socket of the engine's keeper. A POST to PortsPath makes the published ports
	// answer on the step's localhost.
	Control   string `json:"control"`
	PortsPath string `json:"ports_path"`
	// PublishAddr, if set, replaces the address at which a container publishes a fixed port.
	PublishAddr string `json:"publish_addr"`
	// HostLoopback means that the step's localhost is the host's, which other steps use too.
	HostLoopback bool `json:"host_loopback,omitempty"`
}

// statePath matches the requests that change which containers run.
var statePath = regexp.MustCompile(`^(/v[0-9.]+)?/containers/[^/]+(/(start|restart|stop|kill))?$`)

// patchPorts moves a container's fixed ports to the attempt's own address.
func (p *Proxy) patchPorts(host *object) error {
	if p.cfg.Private == nil || p.cfg.Private.PublishAddr == "" {
		return nil
	}
	ports, err := host.object("PortBindings")
	if err != nil || len(ports) == 0 {
		return err
	}
	for i, port := range ports {
		var asked, patched []portBinding
		if err := json.Unmarshal(port.value, &asked); err != nil {
			return fmt.Errorf("PortBindings of %s: %w", port.key, err)
		}
		seen := map[portBinding]bool{}
		for _, b := range asked {
			addr, _ := netip.ParseAddr(b.HostIP)
			fixed := b.HostPort != "" && b.HostPort != "0"
			if fixed && (b.HostIP == "" || addr.IsUnspecified() || addr.IsLoopback()) {
				b.HostIP = p.cfg.Private.PublishAddr
			}
			if !fixed || !seen[b] { // one port may be published for IPv4 and for IPv6
				patched = append(patched, b)
			}
			seen[b] = true
		}
		if ports[i].value, err = json.Marshal(patched); err != nil {
			return err
		}
	}
	host.set("PortBindings", ports.encode())
	return nil
}

type portBinding struct {
	HostIP   string `json:"HostIp"`
	HostPort string
}

// syncPorts updates the step's ports before its client learns that a container has started or
// stopped. It turns the answer to a start into an error if a port cannot be published.
func (p *Proxy) syncPorts(res *http.Response) error {
	r := res.Request
	m := statePath.FindStringSubmatch(r.URL.Path)
	if m == nil || res.StatusCode != http.StatusNoContent {
		return nil
	}
	err := p.askForwarder(r.Context())
	if err == nil || !strings.HasSuffix(m[3], "start") {
		return nil // the forwarder also checks the ports periodically
	}
	return &engineError{http.StatusInternalServerError, "slipway: " + err.Error()}
}

// askForwarder calls the process that forwards the step's ports: its engine's keeper, or a job's runner.
func (p *Proxy) askForwarder(ctx context.Context) error {
	if p.cfg.Private != nil {
		return postTo(ctx, p.cfg.Private.Control, p.cfg.Private.PortsPath)
	}
	// The directory's path may be longer than a socket's address can be.
	dir, err := os.Open(path.Dir(p.cfg.Job.PortsSocket))
	if err != nil {
		return err
	}
	defer dir.Close()
	return postTo(ctx, fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), path.Base(p.cfg.Job.PortsSocket)), "/")
}

func postTo(ctx context.Context, socket, target string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://forwarder"+target, nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, maxBody))
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s", strings.TrimSpace(string(text)))
	}
	return err
}
