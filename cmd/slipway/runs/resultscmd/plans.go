package resultscmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func printPlans(w io.Writer, plans []*pb.ShardPlan) error {
	if len(plans) == 0 {
		_, err := fmt.Fprintln(w, "no plan: no step with several shards has called `slipway step split`")
		return err
	}
	var b strings.Builder
	for i, p := range plans {
		if i > 0 {
			b.WriteString("\n")
		}
		fmt.Fprintf(&b, "%s/%s: %s\n", p.GetRun(), p.GetStep(), division(p))
		table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "SHARD\tTESTS\tEXPECTED\tREPORTED\tSTEP TIME\tOUTCOME")
		for _, s := range p.GetShards() {
			outcome := s.GetOutcome()
			if outcome == "unchecked" {
				outcome += ": " + s.GetMessage()
			}
			fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\n", s.GetStep(), s.GetTestCount(),
				seconds(s.GetExpectedSeconds()), seconds(s.GetReportedSeconds()), seconds(s.GetStepSeconds()), outcome)
		}
		table.Flush()
	}
	_, err := io.WriteString(w, b.String()+absentTests(plans))
	return err
}

func division(p *pb.ShardPlan) string {
	if p.GetTimedTests() == 0 {
		return "split by count: " + render.OneLine(p.GetNote())
	}
	return fmt.Sprintf("split by duration: %d of %d timed in %s", p.GetTimedTests(), p.GetTotalTests(), strings.Join(p.GetHistoryRuns(), ", "))
}

func seconds(s float64) string {
	if s == 0 {
		return "-"
	}
	return time.Duration(s * float64(time.Second)).Round(100 * time.Millisecond).String()
}

// absentTests returns a paragraph for each shard that has missing or unconfirmed tests.
func absentTests(plans []*pb.ShardPlan) string {
	var b strings.Builder
	for _, p := range plans {
		for _, s := range p.GetShards() {
			count := int(s.GetMissingCount() + s.GetUnconfirmedCount())
			if count == 0 {
				continue
			}
			fmt.Fprintf(&b, "\n%s/%s: %s:\n", p.GetRun(), s.GetStep(), s.GetMessage())
			names := slices.Concat(s.GetMissing(), s.GetUnconfirmed())
			for _, name := range names {
				b.WriteString(indent(name))
			}
			switch {
			case p.GetNamesHidden():
				b.WriteString(indent("Listing names that may contain unmasked secrets needs the role member."))
			case count > len(names):
				fmt.Fprintf(&b, "    %d not shown; --plan without --name lists all\n", count-len(names))
			}
		}
	}
	return b.String()
}

// missingRows returns the missing tests in the form of the other results.
func missingRows(res *pb.ListTestsResponse) (rows []*pb.TestResult) {
	for _, p := range res.GetPlans() {
		for _, s := range p.GetShards() {
			for _, name := range s.GetMissing() {
				rows = append(rows, &pb.TestResult{Run: p.GetRun(), Step: s.GetStep(), Name: name, Result: "missing"})
			}
		}
	}
	return rows
}

// plannedNames returns the tests of all shards, one on each line.
func plannedNames(p *pb.ShardPlan) string {
	var names []string
	for _, s := range p.GetShards() {
		for _, name := range s.GetTests() {
			names = append(names, render.OneLine(name))
		}
	}
	return strings.Join(names, "\n")
}
