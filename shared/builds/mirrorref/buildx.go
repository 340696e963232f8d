package mirrorref

import "github.com/slipway-ci/slipway/shared/ci"

const (
	// BuildxDir is Buildx's directory beside the Docker client's config.json.
	BuildxDir = "buildx"
	// BuildKitFile is the file in that directory with which Buildx starts a builder, unless the user gives another.
	BuildKitFile = "buildkitd.default.toml"
	// BuildKitConfig makes a builder that runs in a container of a private engine use the mirror and reach the cluster's
	// registry. Such a builder does not read the engine's settings.
	BuildKitConfig = `[registry."` + Hub + `"]
  mirrors = ["` + HubAddress + `"]
[registry."` + HubAddress + `"]
  http = true
[registry."` + ci.RegistryHost + `"]
  http = true
`
)
