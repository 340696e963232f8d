package hostnet

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// alwaysDirect are the hosts that would mean another machine, or nothing, to a proxy.
var alwaysDirect = []string{
	"localhost", "127.0.0.1", "host.docker.internal", ci.RegistryHost, jobendpoint.Host,
	"169.254.169.254", service.CredentialsAddress, service.StoreAddress,
}

var defaultPorts = map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}

// errProxyURL omits the URL, which may have a password.
var errProxyURL = errors.New("it must look like http://[USER:PASSWORD@]HOST:PORT, with special characters in the password percent-encoded")

// normalizeProxy returns a URL that all tools read in the same way. Their default ports differ.
func normalizeProxy(text string) (string, error) {
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || defaultPorts[u.Scheme] == "" {
		return "", errProxyURL
	}
	if strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return "", errProxyURL
	}
	host := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme]))
	return (&url.URL{Scheme: u.Scheme, User: u.User, Host: host}).String(), nil
}

// With returns the union of h and some comma-separated lists.
func (h Hosts) With(lists ...string) (all Hosts) {
	isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	for _, host := range strings.FieldsFunc(h.String()+","+Hosts(lists).String(), isSeparator) {
		if host == "*" {
			return Hosts{host} // curl knows it only as the sole entry
		}
		host = strings.TrimPrefix(host, "*") // curl has no patterns, but matches suffixes
		if !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	return all
}

// String returns the value of NO_PROXY.
func (h Hosts) String() string { return strings.Join(h, ",") }

func (n Network) proxyURL() *url.URL {
	u, err := url.Parse(n.Proxy)
	if err != nil {
		return &url.URL{}
	}
	return u
}

// HasLogin reports whether the proxy's URL has credentials.
func (n Network) HasLogin() bool { return n.proxyURL().User != nil }

// WithoutLogin returns the network for code that must not learn the proxy's credentials.
func (n Network) WithoutLogin() Network {
	u := n.proxyURL()
	u.User = nil
	n.Proxy = u.String()
	return n
}

// Secrets returns the values that logs must mask.
func (n Network) Secrets() []string {
	user := n.proxyURL().User
	if user == nil {
		return nil
	}
	password, _ := user.Password()
	// A token may stand in place of the user.
	return []string{cmp.Or(password, user.Username()), user.Username() + ":" + password, user.String()}
}

// Redact masks the proxy's password in a text.
func (n Network) Redact(text string) string {
	for _, secret := range n.Secrets() {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return text
}

// OnLoopback reports whether the proxy's address is one that containers cannot use.
func (n Network) OnLoopback() bool {
	host := n.proxyURL().Hostname()
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// FromContainer returns the network as seen from a container that reaches its host at hostAddress.
func (n Network) FromContainer(hostAddress string) Network {
	if n.OnLoopback() && hostAddress != "" {
		u := n.proxyURL()
		u.Host = net.JoinHostPort(hostAddress, u.Port())
		n.Proxy = u.String()
	}
	return n
}

// ProxyVariables returns the variables to set in an environment that has own, and in which the hosts in direct need no proxy.
// Tools differ in the case that they read, so an own proxy in either case replaces both. An own NO_PROXY is extended.
func (n Network) ProxyVariables(own map[string]string, direct ...string) map[string]string {
	variables := map[string]string{}
	if n.Proxy == "" {
		return variables
	}
	for _, upper := range []string{"HTTP_PROXY", "HTTPS_PROXY"} {
		lower := strings.ToLower(upper)
		_, hasUpper := own[upper]
		_, hasLower := own[lower]
		if !hasUpper && !hasLower {
			variables[upper] = n.Proxy
			variables[lower] = n.Proxy
		}
	}
	exceptions := n.NoProxy.With(own["NO_PROXY"], own["no_proxy"]).With(direct...).String()
	variables["NO_PROXY"] = exceptions
	variables["no_proxy"] = exceptions
	variables["NODE_USE_ENV_PROXY"] = cmp.Or(own["NODE_USE_ENV_PROXY"], "1")
	return variables
}
