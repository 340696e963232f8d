package cli

import (
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Endpoint is a cluster, by members of it, and the token for it.
type Endpoint struct {
	Servers []string // URLs
	members []string // URLs of more, from earlier
	Token   string
	CAFile  string // empty: the system's
	Origin  string // where it was found, for error texts
	context string // the context it came from, or empty
	// tokenFile is the context's file from which Token was read, or empty.
	tokenFile string
}

// Servers splits a list of URLs.
func Servers(list string) []string {
	var out []string
	for s := range strings.SplitSeq(list, ",") {
		if s = strings.TrimRight(strings.TrimSpace(s), "/"); s != "" {
			out = append(out, s)
		}
	}
	return out
}

// Local reports whether every server is on this machine.
func (e Endpoint) Local() bool {
	return !slices.ContainsFunc(e.Servers, func(s string) bool { return !loopback(s) })
}

// ErrNoServer is the error of Env.Endpoint if nothing names a server.
var ErrNoServer = ci.Errorf(ci.Unavailable,
	"no server is configured: start a fleet on this machine with `slipway dev`, set SLIPWAY_URL and SLIPWAY_TOKEN, or add a context with `slipway context add`")

// Endpoint finds the server: flags, then SLIPWAY_URL and SLIPWAY_TOKEN, then
// the context, then a running dev.
func (env *Env) Endpoint() (Endpoint, error) {
	if env.devSession != nil {
		return *env.devSession, nil
	}
	if env.OwnFleet != nil {
		return *env.OwnFleet, nil
	}
	token := os.Getenv("SLIPWAY_TOKEN")
	if env.URL != "" {
		return env.withToken(env.URL, Endpoint{Token: token, Origin: "--url"})
	}
	if env.Context == "" {
		if u := os.Getenv("SLIPWAY_URL"); u != "" {
			return env.withToken(u, Endpoint{Token: token, Origin: "SLIPWAY_URL"})
		}
	}
	file, err := LoadContexts()
	if err != nil {
		return Endpoint{}, err
	}
	name := env.Context
	if name == "" {
		name = file.Current
	}
	if name != "" {
		return env.fromContext(file, name)
	}
	dev, err := LoadAnnouncement()
	if err != nil {
		return Endpoint{}, err
	}
	if dev == nil {
		return Endpoint{}, ErrNoServer
	}
	dev.noteUse()
	if token == "" {
		if token, err = ReadToken(dev.TokenFile); err != nil {
			return Endpoint{}, err
		}
	}
	return Endpoint{Servers: Servers(dev.URL), Token: token, Origin: devOrigin}, nil
}

// withToken is the endpoint of a list of servers; a missing token is filled from a
// running dev at the same URL.
func (env *Env) withToken(list string, e Endpoint) (Endpoint, error) {
	if err := CheckServers(e.Origin, list); err != nil {
		return e, err
	}
	e.Servers, e.CAFile = Servers(list), env.ca()
	if e.Token != "" {
		return e, nil
	}
	if dev, err := LoadAnnouncement(); err == nil && dev != nil && slices.Contains(e.Servers, strings.TrimRight(dev.URL, "/")) {
		if e.Token, err = ReadToken(dev.TokenFile); err != nil {
			return e, err
		}
	}
	return e, nil
}

// ca is the file of the flag or the variable.
func (env *Env) ca() string {
	if env.CAFile != "" {
		return env.CAFile
	}
	return os.Getenv("SLIPWAY_CA_FILE")
}

// CheckServers refuses what is no list of servers' URLs; from says where it came
// from.
func CheckServers(from, list string) error {
	all := Servers(list)
	for _, s := range all {
		if err := slipway.CheckURL(s); err != nil {
			return Usagef("cannot use %s %q: it must look like http://HOST:PORT, or a comma-separated list of those", from, s)
		}
	}
	if len(all) == 0 {
		return Usagef("cannot use %s %q: it must look like http://HOST:PORT", from, list)
	}
	return nil
}

func (env *Env) fromContext(file ContextFile, name string) (Endpoint, error) {
	ctx := file.Find(name)
	if ctx == nil {
		return Endpoint{}, Usagef("no context %q in %s; `slipway context ls` shows them", name, ContextPath())
	}
	if env.Tenant == "" {
		env.Tenant = ctx.Tenant
	}
	if err := CheckServers("context "+name, ctx.URL); err != nil {
		return Endpoint{}, err
	}
	e := Endpoint{
		Servers: Servers(ctx.URL), members: ctx.Members, Token: ctx.Token, CAFile: env.ca(), Origin: "context " + name, context: name,
	}
	if e.CAFile == "" {
		e.CAFile = ctx.CAFile
	}
	if ctx.TokenFile != "" {
		token, err := ReadToken(ctx.TokenFile)
		if err != nil {
			return Endpoint{}, err
		}
		e.Token, e.tokenFile = token, ctx.TokenFile
	}
	// Who names a context means its token too: that of the variable is another server's.
	if t := os.Getenv("SLIPWAY_TOKEN"); t != "" && (env.Context == "" || e.Token == "") {
		e.Token, e.tokenFile = t, ""
	}
	return e, nil
}

// ReadToken reads an API token from a file.
func ReadToken(path string) (string, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return "", ci.Errorf(ci.Unauthenticated, "cannot read the token: %w", err)
	}
	return strings.TrimSpace(string(raw)), nil
}

func loopback(server string) bool {
	u, err := url.Parse(server)
	if err != nil {
		return false
	}
	if u.Hostname() == "localhost" {
		return true
	}
	ip := net.ParseIP(u.Hostname())
	return ip != nil && ip.IsLoopback()
}
