package serviceview

import pb "github.com/slipway-ci/slipway/proto/slipway/v1"

// Canary returns the verdict on a deployment's canary with its figures, or "" if it has none.
func Canary(d *pb.Deployment) string {
	if d.GetCanary() == nil {
		return ""
	}
	return d.GetCanary().GetResult() + ": " + d.GetCanary().GetReason()
}

// canaryNote is Canary for a place without a label.
func canaryNote(d *pb.Deployment) string {
	if d.GetCanary() == nil {
		return ""
	}
	return "canary " + Canary(d)
}
