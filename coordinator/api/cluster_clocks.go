package api

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/coordinator/state"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const clockRemedy = "; synchronize the clocks with NTP"

// addMemberClocks adds the coordinators' offsets to a status, and a warning to each whose clock is wrong.
func addMemberClocks(res *pb.GetClusterResponse, report clocks.Report) {
	for _, m := range slices.Concat(res.GetMembers(), res.GetDropped()) {
		offset, known := report.Offsets[m.GetNode()]
		if known {
			m.ClockOffsetSeconds = new(offset.Seconds())
		}
		problem := report.Problem(m.GetNode())
		switch {
		case problem == "":
			continue
		case failsTLS(m):
			problem += ", and it does not answer because TLS fails"
		case m.GetNode() == res.GetAnsweredBy() && slices.ContainsFunc(res.GetMembers(), failsTLS):
			problem += ", and other members do not answer it because TLS fails"
		}
		m.Warnings = append(m.Warnings, problem+clockRemedy)
	}
}

// failsTLS reports whether either side has refused the other's certificate. Only the error's text is available.
func failsTLS(m *pb.ClusterMember) bool { return strings.Contains(m.GetProblem(), "certificate") }

// addAgentClocks adds the offsets and warnings of the agents that the caller sees to a status.
func addAgentClocks(res *pb.GetClusterResponse, report clocks.Report, v *state.View, who Caller) {
	for _, a := range v.Agents() {
		offset, known := report.Offsets[string(a.ID)]
		visible := a.Tenant == "" || who.sees(a.Tenant)
		if known && visible {
			res.AgentClocks = append(res.AgentClocks, &pb.AgentClock{Agent: string(a.ID), Name: a.Name, ClockOffsetSeconds: new(offset.Seconds())})
		}
	}
	slices.SortFunc(res.AgentClocks, func(a, b *pb.AgentClock) int {
		return cmp.Or(cmp.Compare(math.Abs(b.GetClockOffsetSeconds()), math.Abs(a.GetClockOffsetSeconds())), cmp.Compare(a.GetName(), b.GetName()))
	})
	wrong := 0
	for _, a := range res.GetAgentClocks() {
		problem := report.Problem(a.GetAgent())
		if problem == "" {
			break
		}
		wrong++
		if wrong <= maxUnhealthyNamed {
			res.Warnings = append(res.Warnings, "agent "+a.GetName()+": "+problem+clockRemedy)
		}
	}
	if wrong > maxUnhealthyNamed {
		res.Warnings = append(res.Warnings, fmt.Sprintf("%d more agents have a wrong clock; `slipway cluster status -o json` lists them", wrong-maxUnhealthyNamed))
	}
}
