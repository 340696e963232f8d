package serviceview

import "github.com/slipway-ci/slipway/cmd/slipway/base/render"

// WithRef follows a text about a release with the release's ref, which is empty for the default branch.
func WithRef(text, ref string) string {
	if ref == "" {
		return text
	}
	return text + " (" + render.OneLine(ref) + ")"
}
