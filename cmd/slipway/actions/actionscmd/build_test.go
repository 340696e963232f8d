package actionscmd

import (
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestBuiltRunnerIsSelected(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after string }{
		"the first runner":         {"", "ubuntu-*"},
		"after narrower runners":   {"gpu ubuntu-22.04", "gpu ubuntu-22.04 ubuntu-*"},
		"before a broader runner":  {"gpu *", "gpu ubuntu-* *"},
		"in place of an equal one": {"ubuntu-* gpu", "ubuntu-* gpu"},
	} {
		t.Run(name, func(t *testing.T) {
			var runners []*pb.ActionsRunner
			for label := range strings.FieldsSeq(c.before) {
				runners = append(runners, &pb.ActionsRunner{Labels: []string{label}})
			}
			runners, selected := withRunner(runners, []string{"ubuntu-*"})
			var labels []string
			for _, r := range runners {
				labels = append(labels, r.GetLabels()...)
			}
			if strings.Join(labels, " ") != c.after || selected.GetLabels()[0] != "ubuntu-*" {
				t.Errorf("got %v, and selected %v", labels, selected)
			}
		})
	}
}

func TestBuildRunsWhereTheJobsDo(t *testing.T) {
	t.Parallel()
	text := buildWorkflow(&pb.ActionsRunner{Queue: "large", Tags: map[string]string{"arch": "arm64"}}, "ubuntu:24.04")
	w, problems := spec.Parse([]byte(text), spec.Options{})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	step := w.Steps[0]
	if step.Queue != "large" || step.Tags["arch"] != "arm64" || step.Build.Args["BASE"] != "ubuntu:24.04" {
		t.Errorf("got %+v", step)
	}
}
