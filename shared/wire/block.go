package wire

import (
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// block renders what a block step asks for and has received; nil for another step.
func block(s *ci.StepRun, b *ci.Block) *pb.Block {
	if b == nil {
		return nil
	}
	m := &pb.Block{Required: int32(b.Required())}
	if a := b.Allow; a != nil {
		m.Guarded, m.Teams, m.Users, m.NotAuthor = true, a.Teams, a.Users, a.NotAuthor
	}
	for _, f := range b.Fields {
		m.Fields = append(m.Fields, &pb.BlockField{Name: f.Name, Type: string(f.Type), Description: f.Description, Default: f.Default, Options: f.Options})
	}
	for _, a := range s.Approvals {
		m.Approvals = append(m.Approvals, &pb.BlockApproval{By: a.By.String(), At: stamp(a.At), Note: a.Note, Fields: a.Fields})
	}
	return m
}
