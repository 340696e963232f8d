package clustercmd

import (
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const maxAgentRows = 10

// printTiming prints the nodes' clock offsets and latencies, and why members do not answer.
func printTiming(w io.Writer, res *pb.GetClusterResponse) error {
	var rows [][]string
	for _, m := range slices.Concat(res.GetMembers(), res.GetDropped()) {
		rows = append(rows, []string{"coordinator", m.GetNode(), offsetText(m.ClockOffsetSeconds), latencyText(m.FsyncSeconds), latencyText(m.CommitSeconds)})
	}
	agents := res.GetAgentClocks()
	for _, a := range agents[:min(len(agents), maxAgentRows)] {
		rows = append(rows, []string{"agent", render.OneLine(a.GetName()), offsetText(a.ClockOffsetSeconds), "-", "-"})
	}
	fmt.Fprintln(w)
	err := render.Table(w, []string{"ROLE", "NODE", "CLOCK", "FSYNC", "COMMIT"}, rows)
	if len(agents) > maxAgentRows {
		fmt.Fprintf(w, "and %s with no larger offset; -o json lists all\n", render.Count(len(agents)-maxAgentRows, "more agent"))
	}
	for _, m := range res.GetMembers() {
		if m.GetProblem() != "" {
			fmt.Fprintf(w, "no answer from %s: %s\n", m.GetNode(), render.OneLine(m.GetProblem()))
		}
	}
	return err
}

func offsetText(seconds *float64) string {
	if seconds == nil {
		return "-"
	}
	size := time.Duration(min(math.Abs(*seconds), 9e9) * float64(time.Second)) // a Duration ends at 292 years
	if size >= 10*time.Second {
		size = size.Round(time.Second)
	}
	switch {
	case size < 50*time.Millisecond:
		return "0.0s"
	case *seconds < 0:
		return "-" + render.Duration(size)
	}
	return "+" + render.Duration(size)
}

func latencyText(seconds *float64) string {
	if seconds == nil {
		return "-"
	}
	return fmt.Sprintf("%.1fms", *seconds*1000)
}
