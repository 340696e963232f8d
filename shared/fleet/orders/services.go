package orders

import (
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

// Console reads the logs of a service, or runs a command in an instance.
var Console = jsonKind[service.ConsoleRequest, service.ConsoleResponse]("console")

// Metrics reads the metrics that a host keeps of its services.
var Metrics = jsonKind[telemetry.Query, telemetry.Answer]("metrics")

// Transfer starts or follows a backup or a restore.
var Transfer = jsonKind[service.TransferOrder, service.TransferStatus]("transfer")

// LocalImages lists the images that are in no registry, and that the calling agent's host must keep.
var LocalImages = Call[None, []releaseimage.Local]{"/releases/images"}
