// Package slipway embeds the manual. It is in the repository's root because a package can embed
// only files below its own directory. Package shared/onboarding/manual reads the files.
package slipway

import "embed"

// Files has the directory docs and CHANGELOG.md.
//
//go:embed docs CHANGELOG.md
var Files embed.FS
