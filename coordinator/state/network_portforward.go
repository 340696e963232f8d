package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[RecordForward](4) }

// RecordForward writes the audit entry of a connection that is about to be opened to an instance.
type RecordForward struct {
	Key      service.Key
	Instance service.InstanceID
	Port     int
}

// Name returns "service.forward".
func (*RecordForward) Name() string { return "service.forward" }

func (o *RecordForward) apply(x *tx) error {
	s, err := x.service(o.Key)
	if err != nil {
		return err
	}
	x.record(ci.AuditEntry{Tenant: s.Tenant, After: fmt.Sprintf("%s, instance %s, port %d", o.Key, o.Instance, o.Port)}, true)
	return nil
}
