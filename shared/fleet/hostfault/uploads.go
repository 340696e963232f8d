package hostfault

import (
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Agents put these texts into the note of an attempt that waits for its uploads. Released agents use them too.
const (
	// UploadWaits begins the note. A colon and the error of the attempt's own upload may follow.
	UploadWaits = "waiting for S3"
	// UploadSlow is in the error of an upload that has not failed, and may simply be large.
	UploadSlow = "no answer for"
)

// UploadFails reports whether an attempt cannot finish because one of its uploads has failed.
func UploadFails(a *ci.Attempt) bool {
	return a.State == ci.AttemptReporting && strings.HasPrefix(a.Note, UploadWaits+": ") && !strings.Contains(a.Note, UploadSlow)
}
