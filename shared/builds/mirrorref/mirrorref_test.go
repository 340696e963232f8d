package mirrorref

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestOnlyTheAgentsNamesHaveAnOrigin(t *testing.T) {
	for _, image := range []string{"docker.io/library/alpine@sha256:1", "images.example:5000/my_team/app:v_1"} {
		for endpoint, ofAgent := range map[string]bool{"127.0.0.1:12000": true, ci.RegistryHost: true, "127.0.0.1.example": false} {
			name := Name(endpoint, image)
			if (Origin(name) == image) != ofAgent {
				t.Errorf("%s has the origin %s", name, Origin(name))
			}
		}
	}
}

func TestMayReplace(t *testing.T) {
	const direct = "a.test/box@sha256:1"
	mirrored := Name("127.0.0.1:12000", direct)
	for name, c := range map[string]struct {
		offer   Image
		digests []string
		want    bool
	}{
		"pulled through the mirror":         {digests: []string{mirrored}, want: true},
		"pulled directly after a rollback":  {digests: []string{mirrored, direct}},
		"built on the host":                 {},
		"the mirror has lost a newer image": {offer: Image{superseded: true}, digests: []string{mirrored}},
	} {
		if c.offer.MayReplace(c.digests) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
