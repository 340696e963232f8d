// Package imagequery is the order with which the leader asks an agent which image a step would get there.
package imagequery

import "github.com/slipway-ci/slipway/shared/ci"

// Order is the kind of the order. It carries a Query as JSON, and its answer is the image's ci.Attempt.ImageDigest.
const Order = "resolve_image"

// Query names an image outside the cluster's registry, and has the rights of the step that asks for it.
type Query struct {
	Tenant     ci.TenantID
	Image      string
	Pull       ci.PullPolicy
	Restricted bool
	Fork       bool
	Registries []ci.RegistryLogin
}
