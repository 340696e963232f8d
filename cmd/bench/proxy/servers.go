//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy"
	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	nameCaddy   = "Caddy"
	nameSlipway = "Slipway"
	nameAcross  = "Slipway, across hosts"

	// hostName is the Host of all requests. A Caddy that checks client certificates requires it to be the TLS server name.
	hostName = "bench.test"
)

var caddyCommand = []string{"caddy", "run", "--adapter", "caddyfile", "--config"}

const nginxConfig = `daemon off;
worker_processes %[1]s;
pid %[2]s/%[3]s.pid;
events { worker_connections 4096; }
http {
	access_log off;
	keepalive_requests 1000000000;
	client_body_temp_path %[2]s/tmp; proxy_temp_path %[2]s/tmp; fastcgi_temp_path %[2]s/tmp; uwsgi_temp_path %[2]s/tmp; scgi_temp_path %[2]s/tmp;
	%[4]s
}
`

const nginxBackend = `open_file_cache max=10; server { listen %s; root %s; }`

const nginxProxy = `upstream backend { server %[2]s; keepalive 1024; keepalive_requests 1000000000; }
	server { listen %[1]s; location / {
		proxy_pass http://backend; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $host;
		proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme; proxy_buffers 16 32k;
	} }`

// Caddy's default of 32 idle connections per backend would make it reconnect under this load.
const caddyConfig = `{
	admin off
	auto_https off
}
http://%s:%s {
	bind 127.0.0.1
	reverse_proxy %s {
		transport http {
			keepalive_idle_conns_per_host 1024
			compression off
		}
	}
}
`

type target struct{ name, address string }

// servers are the backend and the proxies in front of it, all on loopback.
type servers struct {
	dir      string
	targets  []target
	inner    string // the address of the Caddy behind the chains
	cleanups []func()
}

func (s *servers) stop() {
	for _, cleanup := range slices.Backward(s.cleanups) {
		cleanup()
	}
}

func startServers(ctx context.Context, binary string) (s *servers, err error) {
	s = &servers{}
	if s.dir, err = os.MkdirTemp("", "slipway-bench-proxy-"); err != nil {
		return s, err
	}
	s.cleanups = append(s.cleanups, func() { _ = os.RemoveAll(s.dir) })
	if err := os.Chmod(s.dir, 0o755); err != nil { // nginx's workers give up root
		return s, err
	}
	for _, body := range bodies {
		if err := os.WriteFile(s.dir+body.path, make([]byte, body.size), 0o644); err != nil {
			return s, err
		}
	}
	free, err := freeport.Reserve(3)
	if err != nil {
		return s, err
	}
	backend, nginx, caddy := free[0], free[1], free[2]
	s.targets = []target{{"no proxy", backend}, {"nginx", nginx}, {nameCaddy, caddy}}
	for _, p := range []struct {
		name, config string
		command      []string
	}{
		{"backend", fmt.Sprintf(nginxConfig, "1", s.dir, "backend", fmt.Sprintf(nginxBackend, backend, s.dir)), []string{"nginx", "-e", "stderr", "-c"}},
		{"nginx", fmt.Sprintf(nginxConfig, "auto", s.dir, "nginx", fmt.Sprintf(nginxProxy, nginx, backend)), []string{"nginx", "-e", "stderr", "-c"}},
		{"caddy", fmt.Sprintf(caddyConfig, hostName, portOf(caddy), backend), caddyCommand},
	} {
		if err := s.startProgram(p.name, p.config, p.command); err != nil {
			return s, err
		}
	}
	if err := s.startChains(backend); err != nil {
		return s, err
	}
	if err := s.startSlipway(ctx, binary, netip.MustParseAddrPort(backend)); err != nil {
		return s, err
	}
	for _, t := range s.targets {
		if err := awaitServer(ctx, t.address); err != nil {
			log, _ := os.ReadFile(filepath.Join(s.dir, "log"))
			return s, fmt.Errorf("%s does not serve: %w\n%s", t.name, err, log)
		}
	}
	return s, s.checkMutualTLS(ctx)
}

// startProgram runs a command whose last argument is the path of its configuration.
func (s *servers) startProgram(name, config string, command []string) error {
	path := filepath.Join(s.dir, name+".conf")
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		return err
	}
	cmd := exec.Command(command[0], append(command[1:], path)...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+s.dir, "XDG_DATA_HOME="+s.dir)
	// Linux divides the CPU among sessions first, and each of Slipway's proxies has its own.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	p, err := launch.Start(cmd, filepath.Join(s.dir, "log"))
	if err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, func() { _, _ = p.Stop(syscall.SIGTERM, time.Minute) })
	return nil
}

// startSlipway starts two proxy processes. The backend is an instance on the host of the first.
func (s *servers) startSlipway(ctx context.Context, binary string, backend netip.AddrPort) error {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return err
	}
	key := service.Key{Environment: "bench", Service: "backend"}
	routing := service.Routing{Environments: []service.Ingress{{Name: key.Environment}}, Routes: []service.Route{{
		Key: key, Protocol: service.ProtocolHTTP, Port: 80, Hosts: []string{hostName},
		Backends: []service.Backend{{Instance: "backend", Agent: "host-0", Protocol: service.ProtocolHTTP}},
	}}}
	var clients []*proxy.Client
	for i, name := range []string{nameSlipway, nameAcross} {
		agent := fmt.Sprint("host-", i)
		c := proxy.NewClient(proxy.Config{
			Dir: filepath.Join(s.dir, agent), Agent: ci.AgentID(agent), Command: []string{binary, "proxy"}, Log: slog.Default(),
			Settings:  proxy.Settings{Listen: backend.Addr(), Advertise: backend.Addr().String()},
			RunAsRoot: func(context.Context, string) error { return nil }, // there are no containers to redirect
		})
		s.cleanups = append(s.cleanups, func() { _ = c.Stop(context.Background()) })
		host, err := c.Ensure(ctx)
		if err != nil {
			return err
		}
		clients = append(clients, c)
		routing.Proxies = append(routing.Proxies, service.Proxy{Host: host, Environments: []string{key.Environment}})
		s.targets = append(s.targets, target{name, fmt.Sprint("127.0.0.1:", host.HTTPPort)})
	}
	instance := table.Instance{ID: "backend", Key: key, IP: backend.Addr(), Port: int(backend.Port()), Protocol: service.ProtocolHTTP}
	instance.Labels = table.Labels{Tenant: "bench", Deployment: 1, Release: "r1"} // so that its metrics are stored
	if err := clients[0].Apply(ctx, table.Table{Routing: routing, Instances: []table.Instance{instance}}); err != nil {
		return err
	}
	return clients[1].Apply(ctx, table.Table{Routing: routing})
}

// awaitServer returns once a server delivers the first body in full.
func awaitServer(ctx context.Context, address string) error {
	client := http.Client{Timeout: 10 * time.Second}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+bodies[0].path, nil)
	if err != nil {
		return err
	}
	req.Host = hostName
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		res, err := client.Do(req)
		if err == nil {
			size, _ := io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
			if res.StatusCode == http.StatusOK && int(size) == bodies[0].size {
				return nil
			}
			err = fmt.Errorf("%s with %d bytes", res.Status, size)
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}
