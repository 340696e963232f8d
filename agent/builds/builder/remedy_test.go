package builder

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
)

func TestRegistryFailures(t *testing.T) {
	t.Parallel()
	const image = "docker.io/acme/timeout:503"
	for _, c := range []struct {
		name, text, remedy string
		outage             bool
	}{
		{"rate limit", "toomanyrequests: You have reached your pull rate limit", "registry_auth, or use a registry mirror", true},
		{"rate limit of a proxy", "error parsing HTTP 429 response body: invalid character", "registry_auth", true},
		{"server error", "unexpected status from HEAD request to https://r/v2/a/manifests/1: 520 ", "can reach docker.io", true},
		{"DNS", `Get "https://r/v2/": dial tcp: lookup r: no such host`, "can reach", true},
		{"no login", "pull access denied for acme/timeout, repository does not exist", "registry_auth", false},
		{"wrong login", `Head "https://r/v2/acme/timeout/manifests/503": unauthorized`, "registry_auth", false},
		{"missing", "manifest for acme/timeout:503 not found: manifest unknown", "", false},
		{"certificate", "x509: certificate signed by unknown authority", "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			isOutage := outage(errors.New(c.text), image)
			remedy := registryRemedy(c.text, image)
			if isOutage != c.outage || !strings.Contains(remedy, c.remedy) || (remedy == "") != (c.remedy == "") {
				t.Errorf("outage %t, remedy %q", isOutage, remedy)
			}
		})
	}
}

func TestSilentRegistryIsAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		silent := func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, nil
		}
		api, err := dockerclient.New("unix://silent", client.WithDialContext(silent), client.WithVersion("1.44"))
		if err != nil {
			t.Fatal(err)
		}
		e := &engine{api: api}
		_, pullErr := e.pull(t.Context(), "r.test/a", "1", "", func() {})
		_, digestErr := e.remoteDigest(t.Context(), "r.test/a:1", "")
		if !outage(pullErr, "r.test/a:1") || !outage(digestErr, "r.test/a:1") {
			t.Errorf("got %v and %v", pullErr, digestErr)
		}
	})
}

func TestUnmappedID(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, line string
		want       bool
	}{
		{"GNU tar", "tar: tool: Cannot change ownership to uid 114762, gid 114762: Invalid argument", true},
		{"GNU chown", "chown: changing ownership of '/a': Invalid argument", true},
		{"Node", "Error: EINVAL: invalid argument, fchown", true},
		{"other cause", "chown: /a: Operation not permitted", false},
		{"other call", "mount: Invalid argument", false},
	} {
		if unmappedID(c.line) != c.want {
			t.Errorf("%s: want %t", c.name, c.want)
		}
	}
}
