package serviceview

import (
	"cmp"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// State returns the server's verdict on a service. An older server has only the state of its instances.
func State(of interface {
	GetState() string
	GetVerdict() *pb.ServiceVerdict
},
) string {
	return cmp.Or(of.GetVerdict().GetState(), of.GetState())
}
