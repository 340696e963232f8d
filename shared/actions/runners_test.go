package actions

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestAdviceFollowsRunners(t *testing.T) {
	t.Parallel()
	with := func(label, image string) Runners {
		return Runners{Configured: []ci.ActionsRunner{{Labels: []string{label}, Image: image}}}
	}
	built := with("ubuntu-*", ci.RegistryHost+"/default/"+BuiltRunnerName+"@sha256:0")
	chosenDefault := with("ubuntu-*", ci.DefaultActionsImage)
	chosenDefault.Builds = true
	for name, c := range map[string]struct {
		runners      Runners
		label, run   string
		want         Verdict
		wantsWarning string
	}{
		"default image":            {run: "yarn", want: Fails, wantsWarning: BuildRunner},
		"built":                    {runners: built, run: "yarn; sudo npm i; apt-get install valgrind; pip install tox", want: Runs},
		"to be built":              {runners: Runners{Builds: true}, run: "cmake .", want: Runs},
		"older label, to be built": {runners: Runners{Builds: true}, label: "ubuntu-22.04", run: "cmake .", want: Runs},
		"built lacks a toolchain":  {runners: built, run: "yarn; cargo test", want: Fails, wantsWarning: "the built runner image lacks the program for cargo"},
		"built lacks a database":   {runners: built, run: "sudo service mysql start", want: Fails, wantsWarning: "built runner image has no database"},
		"default image by choice":  {runners: chosenDefault, run: "yarn", want: Fails, wantsWarning: BuildRunner},
		"own image":                {runners: with("ubuntu-*", "acme/ci:1"), label: "ubuntu-26.04", run: "cargo test", want: Runs},
		"own image without init":   {runners: with("ubuntu-*", "acme/ci:1"), run: "systemctl start a", want: Fails, wantsWarning: "no systemd"},
		"own label":                {runners: with("gpu", "acme/ci:1"), label: "gpu", run: "nvcc a.cu", want: Runs},
		"beside an own label":      {runners: with("gpu", "acme/ci:1"), run: "yarn", want: Fails, wantsWarning: BuildRunner},
		"unknown label":            {runners: built, label: "gpu", run: "make", want: Fails, wantsWarning: "unless an administrator has a runner"},
		"Arm runner":               {runners: with("ubuntu-24.04-arm", "acme/ci:1"), label: "ubuntu-24.04-arm", run: "make", want: Runs},
		"computed label":           {runners: built, label: "${{ vars.OS }}", run: "yarn", want: Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			src := fmt.Sprintf("on: push\njobs: {a: {runs-on: %q, steps: [run: %q]}}", cmp.Or(c.label, "ubuntu-latest"), c.run)
			f, problems := c.runners.Predict([]byte(src), spec.Options{File: "ci.yml"})
			if len(f.Jobs) != 1 || f.Jobs[0].Verdict != c.want {
				t.Errorf("got %+v, want %s", f.Jobs, c.want)
			}
			if len(problems) != min(len(c.wantsWarning), 1) || !strings.Contains(fmt.Sprint(problems), c.wantsWarning) {
				t.Errorf("got %v, want %q", problems, c.wantsWarning)
			}
		})
	}
}
