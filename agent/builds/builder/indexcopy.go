package builder

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/registry"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"golang.org/x/net/http/httpproxy"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// copyIndex copies an index with its images to a target of build.push. It sets the tag last.
func (b *builder) copyIndex(ctx context.Context, digest, target string) error {
	if b.job.Trust == ci.TrustUntrusted {
		b.say("not pushing %s: the run is for a fork", target)
		return nil
	}
	source, err := name.NewDigest(ci.RegistryHost+"/"+b.path+"@"+digest, name.Insecure)
	if err != nil {
		return err
	}
	tag, options, err := b.destination(ctx, target)
	if err != nil {
		return fmt.Errorf("cannot push %s: %w", target, err)
	}
	_, err = b.push(ctx, target, func() (string, error) {
		index, err := remote.Index(source, b.clusterOptions(ctx)...)
		if err != nil {
			return "", err
		}
		return digest, remote.WriteIndex(tag, index, options...)
	})
	if err != nil {
		return err
	}
	return b.logPush(buildjob.Push{Name: target, Digest: digest, Ref: source.String()})
}

func (b *builder) clusterOptions(ctx context.Context) []remote.Option {
	return remoteOptions(ctx, plainHTTP{b.registry.client.Transport}, b.registry.login)
}

func remoteOptions(ctx context.Context, transport http.RoundTripper, login ci.RegistryLogin) []remote.Option {
	auth := authn.Anonymous
	if login.Username != "" || login.Password != "" {
		auth = &authn.Basic{Username: login.Username, Password: login.Password}
	}
	return []remote.Option{remote.WithContext(ctx), remote.WithTransport(transport), remote.WithAuth(auth)}
}

// destination returns the tag of a target, and the way to its registry.
func (b *builder) destination(ctx context.Context, target string) (name.Tag, []remote.Option, error) {
	_, _, inCluster := ci.ClusterImage(target)
	if inCluster {
		tag, err := name.NewTag(target, name.Insecure)
		return tag, b.clusterOptions(ctx), err
	}
	host, _, _ := strings.Cut(target, "/")
	insecure, err := b.isInsecure(ctx, host)
	if err != nil {
		return name.Tag{}, nil, err
	}
	outbound := b.job.Outbound
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(outbound.Roots)
	proxy := (&httpproxy.Config{HTTPProxy: outbound.Proxy, HTTPSProxy: outbound.Proxy, NoProxy: outbound.NoProxy}).ProxyFunc()
	transport := httptransport.New(remote.DefaultTransport.(*http.Transport).Clone())
	transport.Proxy = func(r *http.Request) (*url.URL, error) { return proxy(r.URL) }
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, InsecureSkipVerify: insecure} //nolint:gosec // the engine's own setting
	if insecure {
		tag, err := name.NewTag(target, name.Insecure)
		return tag, remoteOptions(ctx, transport, loginFor(b.job, host)), err
	}
	tag, err := name.NewTag(target)
	return tag, remoteOptions(ctx, onlyHTTPS{transport}, loginFor(b.job, host)), err
}

// isInsecure reports whether the engine would reach a registry without verified TLS, as it does on loopback.
func (b *builder) isInsecure(ctx context.Context, host string) (bool, error) {
	engine, err := connectEngine(ctx, b.job.Socket)
	if err != nil {
		return false, err
	}
	info, err := engine.api.Info(ctx)
	if err != nil || info.RegistryConfig == nil {
		return false, engineError(err)
	}
	listed := info.RegistryConfig.IndexConfigs[host]
	if listed != nil {
		return !listed.Secure, nil
	}
	addresses, _ := net.DefaultResolver.LookupIP(ctx, "ip", (&url.URL{Host: host}).Hostname()) // a proxy may resolve it instead
	return slices.ContainsFunc(info.RegistryConfig.InsecureRegistryCIDRs, func(network *registry.NetIPNet) bool {
		return slices.ContainsFunc(addresses, (*net.IPNet)(network).Contains)
	}), nil
}

// plainHTTP is for the socket of the cluster's registry, which has no TLS.
type plainHTTP struct{ http.RoundTripper }

func (t plainHTTP) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "http"
	return t.RoundTripper.RoundTrip(r)
}

// onlyHTTPS keeps the library from sending a login in plain text, which it would do for private addresses.
type onlyHTTPS struct{ http.RoundTripper }

func (t onlyHTTPS) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		return nil, fmt.Errorf("plain HTTP needs %s among the insecure registries of the Docker engine", r.URL.Host)
	}
	return t.RoundTripper.RoundTrip(r)
}
