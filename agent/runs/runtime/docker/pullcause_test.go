package docker

import (
	"errors"
	"strings"
	"testing"

	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Error texts of engines and registries map to explanations for the step's author.
func TestExplainPull(t *testing.T) {
	t.Parallel()
	anonymous := login{}
	known := login{encoded: "e30=", user: "robot"}
	for _, tt := range []struct {
		image string
		with  login
		said  string
		kind  ci.Kind
		want  string
	}{
		{"team/app", anonymous, "pull access denied for team/app, repository does not exist or may require 'docker login': denied: requested access to the resource is denied", ci.Forbidden, "docker.io refused a pull without a login"},
		{"team/app", known, "pull access denied for team/app, repository does not exist or may require 'docker login': denied: requested access to the resource is denied", ci.Forbidden, `docker.io refused the login of "robot"`},
		{"team/app", known, "Get https://registry-1.docker.io/v2/team/app/manifests/latest: unauthorized: incorrect username or password", ci.Forbidden, `docker.io refused the login of "robot"`},
		{"r.example/app:1", anonymous, `Head "https://r.example/v2/app/manifests/1": no basic auth credentials`, ci.Forbidden, "r.example refused a pull without a login"},
		{"r.example/app:1", anonymous, `Head "https://r.example/v2/app/manifests/1": unauthorized: authentication required`, ci.Forbidden, "`docker login r.example`"},
		{"r.example/app:1", login{encoded: "e30="}, `Head "https://r.example/v2/app/manifests/1": denied: Permission "artifactregistry.repositories.downloadArtifacts" denied`, ci.Forbidden, "r.example refused the token"},
		{"r.example/app:1", login{problem: "locked"}, `Head "https://r.example/v2/app/manifests/1": no basic auth credentials`, ci.Forbidden, "this host's cannot be read (locked)"},
		{"r.example/app:1", login{tenant: true}, "no basic auth credentials", ci.Forbidden, "may not use the host's"},
		{"r.example/app:1", login{encoded: "e30=", user: "robot", tenant: true}, "unauthorized", ci.Forbidden, `refused the tenant's login "robot"`},
		{"gitlab.example/a/b", anonymous, `Head "https://gitlab.example/v2/a/b/manifests/latest": denied: access forbidden`, ci.Forbidden, "without a login"},
		{"r.example/app:1", anonymous, "failed to resolve reference \"r.example/app:1\": pull access denied, repository does not exist or may require authorization: server message: insufficient_scope: authorization failed", ci.Forbidden, "without a login"},
		{"nginx:nope", anonymous, "manifest for nginx:nope not found: manifest unknown: manifest unknown", ci.NotFound, "docker.io has no such image or tag"},
		{"r.example/app:1", anonymous, "name unknown: repository name not known to registry", ci.NotFound, "r.example has no such image or tag"},
		{"r.example/app:1", known, "failed to resolve reference \"r.example/app:1\": r.example/app:1: not found", ci.NotFound, "r.example has no such image or tag"},
		{"nginx", anonymous, "no matching manifest for linux/arm64/v8 in the manifest list entries", ci.NotFound, "not for this host's platform"},
		{"nginx", anonymous, "toomanyrequests: You have reached your pull rate limit. You may increase the limit by authenticating and upgrading: https://www.docker.com/increase-rate-limit", ci.Exhausted, "docker.io limits how much is pulled"},
		{"nginx", anonymous, "toomanyrequests: You have reached your unauthenticated pull rate limit. unauthorized", ci.Exhausted, "name it under registry_auth"},
		{"r.example/app", anonymous, `Get "https://r.example/v2/": dial tcp: lookup r.example on 10.0.0.1:53: no such host`, ci.Unavailable, "r.example is not known to this host"},
		{"r.example/app", anonymous, `Get "https://r.example/v2/": dial tcp: lookup r.example: Temporary failure in name resolution`, ci.Unavailable, "the host's DNS"},
		{"10.0.0.9:5000/app", anonymous, `Get "https://10.0.0.9:5000/v2/": dial tcp 10.0.0.9:5000: connect: connection refused`, ci.Unavailable, "10.0.0.9:5000 cannot be reached from this host"},
		{"10.0.0.9:5000/app", anonymous, `Get "https://10.0.0.9:5000/v2/": http: server gave HTTP response to HTTPS client`, ci.Unavailable, "10.0.0.9:5000 speaks plain HTTP"},
		{"r.example/app", anonymous, `Get "https://r.example/v2/": x509: certificate signed by unknown authority`, ci.Unavailable, "/etc/docker/certs.d/r.example/ca.crt"},
		{"r.example/app", anonymous, `Get "https://r.example/v2/": net/http: request canceled while waiting for connection (Client.Timeout exceeded while awaiting headers)`, ci.Unavailable, "r.example cannot be reached"},
		{"nginx", anonymous, `Get "https://registry-1.docker.io/v2/": EOF`, ci.Unavailable, "docker.io cannot be reached"},
		{"nginx", anonymous, `Get "https://registry-1.docker.io/v2/": proxyconnect tcp: dial tcp 10.0.0.2:3128: connect: connection refused`, ci.Unavailable, "the proxy that the engine is set to use for docker.io"},
		{"nginx", anonymous, "received unexpected HTTP status: 503 Service Unavailable", ci.Unavailable, "docker.io returned a server error"},
		{"nginx", anonymous, "failed to register layer: write /usr/lib/x: no space left on device", ci.Exhausted, "the host's disk is full"},
		{"nginx", anonymous, "something that nobody has seen", ci.Internal, "the registry is docker.io"},
	} {
		named, err := reference.ParseNormalizedNamed(tt.image)
		if err != nil {
			t.Fatal(err)
		}
		err = explainPull(tt.image, named, tt.with, errors.New(tt.said))
		reason := ci.ReasonImagePull
		if strings.Contains(tt.said, "no space left") {
			reason = ci.ReasonDiskFull
		}
		p, isProblem := errors.AsType[*runtime.Problem](err)
		if !isProblem || p.Reason != reason || ci.KindOf(p.Err) != tt.kind {
			t.Errorf("%s: kind %v, %#v", tt.said, ci.KindOf(p.Err), err)
		}
		for _, part := range []string{"cannot pull image " + tt.image, tt.want, tt.said} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%q is missing in: %v", part, err)
			}
		}
	}
}
