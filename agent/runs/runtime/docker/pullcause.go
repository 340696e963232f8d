package docker

import (
	"fmt"
	"strings"

	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/shared/ci"
)

// pullCause maps error text from a registry or engine to a cause and a remedy. %s in advice is the
// registry's name.
type pullCause struct {
	kind     ci.Kind
	patterns []string // lowercase substrings; any one matches
	advice   string
}

// refusals are a registry's authentication and authorization errors. Their meaning depends on the
// login that was sent.
var refusals = []string{
	"pull access denied", "unauthorized", "authentication required", "access denied", "denied:", "no basic auth",
	"incorrect username or password", "insufficient_scope", "authorization failed", "403 forbidden", "401 unauthorized",
}

// rateLimits are a registry's errors for too many requests.
var rateLimits = []string{"toomanyrequests", "rate limit", "too many requests"}

// pullCauses are checked in order, and the first match wins.
var pullCauses = []pullCause{
	{
		ci.Exhausted,
		rateLimits,
		"%[1]s limits how much is pulled; wait, store a login with `slipway credential` and name it under registry_auth, or copy the image to the cluster's registry",
	},
	{
		ci.NotFound,
		[]string{"no matching manifest", "no match for platform"},
		"%s has the image, but not for this host's platform; use an image that is built for it, or an agent of another platform",
	},
	{
		ci.NotFound,
		[]string{"manifest unknown", "not found: manifest", "manifest for", "name unknown", "repository name not known", ": not found"},
		"%s has no such image or tag; check the name and tag",
	},
	{
		ci.Unavailable,
		[]string{"proxyconnect"},
		"the proxy that the engine is set to use for %s cannot be reached; check the engine's proxy settings",
	},
	{
		ci.Unavailable,
		[]string{"no such host", "server misbehaving", "name resolution"},
		"%s is not known to this host; check the image's name and the host's DNS, or give the engine a proxy (see `slipway docs operate/network`)",
	},
	{
		ci.Unavailable,
		[]string{"server gave http response to https client"},
		"%s speaks plain HTTP; list it and 127.0.0.0/8 under insecure-registries in the engine's daemon.json",
	},
	{
		ci.Unavailable,
		[]string{"x509", "certificate"},
		"the certificate of %[1]s is not trusted; put its CA into /etc/docker/certs.d/%[1]s/ca.crt on the host",
	},
	{
		ci.Unavailable,
		[]string{"http status: 5", "internal server error", "bad gateway", "service unavailable", "gateway time-out", "gateway timeout"},
		"%s returned a server error; try again, or check its status page",
	},
	{
		ci.Unavailable,
		[]string{"connection refused", "timeout", "deadline exceeded", "network is unreachable", "no route to host", "connection reset", "request canceled while waiting", ": eof", "unexpected eof"},
		"%s cannot be reached from this host; check the network, and the engine's proxy settings",
	},
	{
		ci.Exhausted,
		[]string{"no space left on device"},
		"the host's disk is full while pulling from %s; remove images there (docker image prune)",
	},
}

func (c *pullCause) matches(text string) bool {
	for _, s := range c.patterns {
		if strings.Contains(text, s) {
			return true
		}
	}
	return false
}

// isDamagedLayer recognizes a digest mismatch in the classic image store and in containerd's.
func isDamagedLayer(err error) bool {
	mismatch := pullCause{patterns: []string{"verification failed for digest", "unexpected commit digest"}}
	return err != nil && mismatch.matches(err.Error())
}

// isRegistryFault recognizes a rate limit or a server error of a registry that the engine has reached.
// A proxy that cannot connect to the registry reports its status in other words.
func isRegistryFault(err error) bool {
	fault := pullCause{patterns: append([]string{"http status: 5", "http 429"}, rateLimits...)}
	return err != nil && fault.matches(strings.ToLower(err.Error()))
}

// explainPull returns a problem that names the image, the registry and the cause of a failed pull.
func explainPull(name string, named reference.Named, with login, err error) error {
	registry, text := reference.Domain(named), strings.ToLower(err.Error())
	problem := func(kind ci.Kind, advice string) error {
		return pullProblem(ci.Errorf(kind, "cannot pull image %s: %s (the engine says: %w)", name, advice, err))
	}
	refused := pullCause{patterns: refusals}
	for i := range pullCauses {
		c := &pullCauses[i]
		// Check refusals after rate limits, which can read like a refusal, and before not-found
		// errors, which a refusal can mention.
		if i > 0 && refused.matches(text) {
			return problem(ci.Forbidden, explainRefusal(registry, with))
		}
		if c.matches(text) {
			return problem(c.kind, fmt.Sprintf(c.advice, registry))
		}
	}
	return problem(ci.KindOf(err), "the registry is "+registry)
}

// explainRefusal returns the cause and remedy of a denied pull, depending on its login.
func explainRefusal(registry string, with login) string {
	switch {
	case with.tenant && with.encoded != "":
		return fmt.Sprintf("%s refused the tenant's login %q, or that user may not read the repository, or there is none of this name; check the name, then the credential that registry_auth names", registry, with.user)
	case with.tenant:
		return fmt.Sprintf("%s was asked without a login, since this run may not use the host's, and refused: the repository is private, or there is none of this name; check the name, then name a registry credential under registry_auth", registry)
	case with.encoded != "" && with.user != "":
		return fmt.Sprintf("%[1]s refused the login of %[2]q that this host has for it, or that user may not read the repository, or the repository does not exist; check the name, then run `docker login %[1]s` on the host as the agent's user", registry, with.user)
	case with.encoded != "":
		return fmt.Sprintf("%[1]s refused the token that this host has for it, or it may not read the repository, or the repository does not exist; check the name, then run `docker login %[1]s` on the host as the agent's user", registry)
	case with.problem != "":
		return fmt.Sprintf("%s wants a login, and this host's cannot be read (%s); repair the Docker configuration of the agent's user, or name a registry credential under registry_auth", registry, with.problem)
	default:
		return fmt.Sprintf("%[1]s refused a pull without a login, and this host has none for it: the repository is private or does not exist; check the name, then run `docker login %[1]s` on the host as the agent's user", registry)
	}
}
