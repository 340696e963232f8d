package servicecmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// printEgress prints the egress rules of a service, and the connections that they have blocked.
func printEgress(env *cli.Env, egress *pb.ServiceEgress) error {
	var limits, blocked [][]string
	for _, limit := range egress.GetLimits() {
		limits = append(limits, []string{limit.GetSource(), cmp.Or(strings.Join(limit.GetRules(), ", "), "none")})
	}
	for _, c := range egress.GetBlocked() {
		blocked = append(blocked, []string{c.GetDestination(), render.Ago(c.GetLastAt(), time.Now()), c.GetService(), c.GetAgent(), c.GetBlockedBy()})
	}
	if len(limits) > 0 {
		fmt.Fprintln(env.Out)
		err := render.Table(env.Out, []string{"EGRESS", "ALLOWS"}, limits)
		if err != nil {
			return err
		}
	}
	if len(blocked) == 0 {
		return nil
	}
	fmt.Fprintln(env.Out)
	return render.Table(env.Out, []string{"BLOCKED", "LAST", "FROM", "AGENT", "BY"}, blocked)
}
