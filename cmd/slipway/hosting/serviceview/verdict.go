package serviceview

import (
	"cmp"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// State returns the server's verdict on a service. A peer that is no service has only a state.
func State(of interface {
	GetState() string
	GetVerdict() *pb.ServiceVerdict
},
) string {
	return cmp.Or(of.GetVerdict().GetState(), of.GetState())
}
