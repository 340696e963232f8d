package state

import "github.com/slipway-ci/slipway/shared/ci"

func imageMirrorOps() []Op {
	return []Op{
		&UpdateImageMirror{Disable: true, MaxBytes: 1 << 30, Remove: "docker.io"},
		&UpdateImageMirror{Enable: true, Add: &MirroredRegistry{
			Name: "images.example", URL: "https://images.example:5000", CACert: "pem", Username: "u", Password: &ci.Sealed{Key: "k", Data: []byte("d")},
		}},
	}
}
