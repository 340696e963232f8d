//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/slipway-ci/slipway/deploy/terraform-provider-slipway/internal/provider"
)

// sample is an object of one resource. NAME stands for its name. No sample depends on another, so a plan reports the errors of all.
type sample struct {
	resource string
	body     string
	// list is the command that shows the object's name.
	list string
	// invalid replaces valid in body, and makes the server answer with refusal.
	valid, invalid, refusal string
}

var samples = []sample{
	{
		resource: "slipway_tenant", body: `name = "NAME"; max_running = 1`, list: "tenant ls",
		valid: "max_running = 1", invalid: "max_running = -1", refusal: "a limit cannot be negative",
	},
	{
		resource: "slipway_role_binding", body: `group = "sso:NAME"; role = "member"`, list: "member ls -t default",
		valid: `"member"`, invalid: `"owner"`, refusal: `there is no role "owner"`,
	},
	{
		resource: "slipway_pool", body: `name = "NAME"; shared = true`, list: "pool ls",
		valid: "true", invalid: "false", refusal: "it is either one tenant's or shared",
	},
	{
		resource: "slipway_scaling_group", body: `pool = "default"; name = "NAME"; command = "local"; max = 1`, list: "pool show default",
		valid: "max = 1", invalid: "max = 1; min = 2", refusal: "min is 2",
	},
	{
		resource: "slipway_repository", body: `tenant = "default"; url = "${var.git}/shop.git"; path = "NAME"; poll_seconds = 60`, list: "repo ls",
		valid: "60", invalid: "0.001", refusal: "the poll interval must be between",
	},
	{
		resource: "slipway_environment", body: `name = "NAME"; tier = "staging"; domain = "test.example.com"`, list: "env ls",
		valid: "staging", invalid: "final", refusal: `unknown tier "final"`,
	},
	{
		resource: "slipway_policy", body: `name = "NAME"; text = "{policy: NAME, promote: {approvals: 1}}"`, list: "policy ls",
		valid: "approvals", invalid: "aprovals", refusal: "cannot use this policy",
	},
	{
		resource: "slipway_variable", body: `tenant = "default"; name = "NAME"; value = "text"`, list: "var ls",
		valid: `"NAME"`, invalid: `"1st"`, refusal: `"1st" is not a valid name`,
	},
	{
		resource: "slipway_secret", body: `tenant = "default"; name = "NAME"; value_wo = var.db_url`, list: "secret ls",
		valid: "var.db_url", invalid: `""; value_wo_version = 2`, refusal: "is empty",
	},
	{
		resource: "slipway_actions_runner", body: `labels = ["NAME"]; image = "ubuntu:24.04"`, list: "actions show",
		valid: "ubuntu:24.04", invalid: "Not An Image", refusal: "Not An Image",
	},
	{
		resource: "slipway_served_label", body: `tenant = "default"; url = "` + forgeURL + `/acme"; label = "NAME"; max = 5`, list: "actions serve ls",
		valid: "max = 5", invalid: "max = 5000", refusal: "must be between 1 and 1000",
	},
}

func TestEveryResourceHasASample(t *testing.T) {
	for _, newResource := range provider.New().Resources(t.Context()) {
		var res resource.MetadataResponse
		newResource().Metadata(t.Context(), resource.MetadataRequest{}, &res)
		if !slices.ContainsFunc(samples, func(s sample) bool { return s.resource == res.TypeName }) {
			t.Errorf("add %s to samples", res.TypeName)
		}
	}
}

func (s sample) block(label, name string) string {
	body := strings.NewReplacer("NAME", name, "; ", "\n").Replace(s.body)
	return fmt.Sprintf("resource %q %q {\n%s\n}\n", s.resource, label, body)
}

func eachSample(text func(sample) string) (all string) {
	for _, s := range samples {
		all += text(s)
	}
	return all
}

func sampleConfig(t *testing.T, label, name string) string {
	return header(t) + eachSample(func(s sample) string { return s.block(label, name) })
}

// expectSamples checks whether the cluster has the samples with a name.
func (f *fleet) expectSamples(name string, exist bool) {
	f.t.Helper()
	for _, s := range samples {
		out := f.cli(strings.Fields(s.list)...)
		if strings.Contains(strings.ToLower(out), name) != exist {
			f.t.Errorf("want %s %s to exist: %t\n%s", s.resource, name, exist, out)
		}
	}
}

// expectErrors checks that out has an error for each sample, with the parts that want returns.
func expectErrors(t *testing.T, out string, want func(sample) []string) {
	t.Helper()
	reported := strings.Split(out, "Error: ")[1:]
	for _, s := range samples {
		i := slices.IndexFunc(reported, func(text string) bool {
			return strings.Contains(text, s.resource+".") || strings.Contains(text, s.resource+" ")
		})
		if i < 0 {
			t.Errorf("%s has no error in:\n%s", s.resource, out)
			continue
		}
		contains(t, reported[i], want(s)...)
	}
}

func always(parts ...string) func(sample) []string { return func(sample) []string { return parts } }

// TestEveryResource takes all samples through their life. Each stage needs the one before it.
func TestEveryResource(t *testing.T) {
	w := startFleetWithForge(t).newWorkspace(sampleConfig(t, "a", "first"))
	for _, stage := range []struct {
		name string
		run  func(*testing.T, *workspace, *fleet)
	}{
		{"read-only token", planAsViewer},
		{"invalid value", planInvalidValues},
		{"state without a cluster", learnCluster},
		{"wrong cluster", useWrongCluster},
		{"new label", changeLabels},
		{"rename", renameSamples},
		{"destroy", destroySamples},
	} {
		passed := t.Run(stage.name, func(t *testing.T) {
			w := w.in(t)
			stage.run(t, w, w.fleet)
		})
		if !passed {
			return
		}
	}
}

func planAsViewer(t *testing.T, w *workspace, f *fleet) {
	viewer := w.asViewer()
	contains(t, viewer.tofu("plan", "-out=create.plan"), fmt.Sprint(len(samples), " to add"))
	expectErrors(t, viewer.fails("apply", "create.plan"), always("this needs the role admin"))
	f.expectSamples("first", false)

	w.apply()
	f.expectSamples("first", true)
	viewer.expectPlan(nil)
	contains(t, viewer.tofu("plan", "-destroy"), fmt.Sprint(len(samples), " to destroy"))
}

func planInvalidValues(t *testing.T, w *workspace, _ *fleet) {
	w.write(header(t) + eachSample(func(s sample) string {
		s.body = strings.Replace(s.body, s.valid, s.invalid, 1)
		return s.block("a", "first")
	}))
	expectErrors(t, w.asViewer().fails("plan"), func(s sample) []string { return []string{s.refusal} })
	w.write(sampleConfig(t, "a", "first"))
}

func (f *fleet) clusterID() string {
	var status struct{ Cluster string }
	must(f.t, json.Unmarshal([]byte(f.cli("cluster", "status", "-o", "json")), &status))
	if status.Cluster == "" {
		f.t.Fatal("the cluster's status has no ID")
	}
	return status.Cluster
}

// learnCluster starts from the state that version 0.7.0 of the provider writes.
func learnCluster(t *testing.T, w *workspace, f *fleet) {
	writeFile(t, filepath.Join(w.dir, "terraform.tfstate"), regexp.MustCompile(`"cluster_id": ?"[^"]+",`).ReplaceAllString(w.state(), ""))
	id := f.clusterID()
	if strings.Contains(w.state(), id) {
		t.Fatal("the state still has the cluster's ID")
	}
	contains(t, w.apply(), "0 added, 0 changed, 0 destroyed")
	if strings.Count(w.state(), id) != len(samples) {
		t.Errorf("want the ID %s in each resource:\n%s", id, w.state())
	}
}

func useWrongCluster(t *testing.T, w *workspace, f *fleet) {
	other := startFleetWithForge(t)
	other.newWorkspace(sampleConfig(t, "a", "first")).with("TF_VAR_git=" + f.outside.URL + "/git").apply()
	wrong := w.with("SLIPWAY_URL="+other.urls[0], "SLIPWAY_TOKEN="+other.token)
	both := always(f.clusterID(), other.clusterID())
	w.tofu("plan", "-destroy", "-out=destroy.plan")
	for _, command := range []string{
		"apply -refresh-only -auto-approve", "plan -refresh=false", "apply -auto-approve",
		"destroy -auto-approve", "destroy -refresh=false -auto-approve", "apply destroy.plan",
	} {
		args := strings.Fields(command)
		expectErrors(t, wrong.fails(args[0], args[1:]...), both)
	}
	other.expectSamples("first", true)
	w.expectPlan(nil)

	unapplied := f.newWorkspace(strings.ReplaceAll(sampleConfig(t, "a", "third"), "test.example", "third.example"))
	unapplied.tofu("plan", "-out=create.plan")
	expectErrors(t, unapplied.with("SLIPWAY_URL="+other.urls[0], "SLIPWAY_TOKEN="+other.token).fails("apply", "create.plan"), both)
	other.expectSamples("third", false)
}

func changeLabels(t *testing.T, w *workspace, f *fleet) {
	ids := w.ids()
	relabeled := sampleConfig(t, "b", "first")
	w.write(relabeled)
	expectErrors(t, w.fails("apply", "-auto-approve"), always("already exists", "moved block"))

	w.write(relabeled + eachSample(func(s sample) string {
		return fmt.Sprintf("import {\nto = %s.b\nid = %q\n}\n", s.resource, ids[s.resource+".a"])
	}))
	expectErrors(t, w.fails("apply", "-auto-approve"), always("keeps it under another"))

	w.write(relabeled + eachSample(func(s sample) string { return fmt.Sprintf("moved {\nfrom = %s.a\nto = %[1]s.b\n}\n", s.resource) }))
	contains(t, w.apply(), "0 added, 0 changed, 0 destroyed")
	f.expectSamples("first", true)
}

func renameSamples(t *testing.T, w *workspace, f *fleet) {
	w.write(sampleConfig(t, "b", "second"))
	w.asViewer().tofu("plan")
	w.apply()
	f.expectSamples("first", false)
	f.expectSamples("second", true)
	w.expectPlan(nil)
}

func destroySamples(_ *testing.T, w *workspace, f *fleet) {
	w.tofu("destroy", "-auto-approve")
	f.expectSamples("second", false)
}

func TestRestoreKeepsTheCluster(t *testing.T) {
	fullFormOnly(t)
	f := startFleetWithForge(t)
	w := f.newWorkspace(sampleConfig(t, "a", "first"))
	w.apply()
	f.script("cluster snapshot save before.snapshot\nvar rm FIRST\ncluster snapshot restore before.snapshot")
	w.expectPlan(nil)
}
