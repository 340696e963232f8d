// Package reconciletest runs leader loops outside a coordinator.
package reconciletest

import (
	"log/slog"
	"os"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/shared/base/metric"
)

// Monitor returns a monitor with metrics of its own. It logs to standard error, so that no panic goes unreported.
func Monitor() *reconcile.Monitor {
	return reconcile.NewMonitor(metric.New(), slog.New(slog.NewTextHandler(os.Stderr, nil)))
}
