// Package verdictview prints the conditions of a promotion or a pull request.
package verdictview

import (
	"fmt"
	"io"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Print writes one line for each condition, and the remedy below each unmet one.
func Print(w io.Writer, style render.Style, v *pb.Verdict) error {
	var b strings.Builder
	if len(v.GetConditions()) == 0 {
		b.WriteString("  no conditions apply\n")
	}
	for _, c := range v.GetConditions() {
		label := style.Red("unmet ")
		switch {
		case c.GetWaived():
			label = style.Dim("waived")
		case c.GetWarning():
			label = style.Bold("unsure")
		case c.GetMet():
			label = style.Green("met   ")
		}
		fmt.Fprintf(&b, "  %s  %s %s\n", label, render.OneLine(c.GetWhy()), style.Dim("["+render.OneLine(c.GetSource())+"]"))
		if c.GetRemedy() != "" {
			fmt.Fprintf(&b, "          to clear: %s\n", render.OneLine(c.GetRemedy()))
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}
