package caches

import (
	"github.com/slipway-ci/slipway/shared/ci"
)

// CapRequired means that an agent honors ci.CacheSpec.Required. An older one cannot decode that field.
const CapRequired ci.Capability = "required_caches"

// EmptyVersion is the ID of the version without files, which every host has.
const EmptyVersion = "empty"
