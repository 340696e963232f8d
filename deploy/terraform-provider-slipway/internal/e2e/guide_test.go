//go:build e2e

package e2e

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestGuide follows the guide's example from the first apply to the destroy. Each stage needs the one before it.
func TestGuide(t *testing.T) {
	w := startFleet(t, 1).newWorkspace(twoTeams(t))
	for _, stage := range []struct {
		name string
		run  func(*testing.T, *workspace, *fleet)
	}{
		{"apply", applyGuide},
		{"import", func(_ *testing.T, w *workspace, _ *fleet) { w.expectImport() }},
		{"repair changes", repairChanges},
		{"repair removals", repairRemovals},
		{"build", build},
		{"refuse to lose a service", refuseDestroy},
		{"destroy", destroy},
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

func applyGuide(t *testing.T, w *workspace, _ *fleet) {
	w.tofu("fmt", "-check", "main.tf")
	contains(t, w.asViewer().tofu("plan"), "16 to add")
	contains(t, w.applyWithoutLeaking(dbURL), "Apply complete! Resources: 16 added, 0 changed, 0 destroyed.")
	w.expectPlan(nil)
}

var privateState = regexp.MustCompile(`"private": ?"([^"]+)"`)

// applyWithoutLeaking applies a saved plan, and checks that neither that nor the state nor the output has the secret.
func (w *workspace) applyWithoutLeaking(secret string) (output string) {
	w.t.Helper()
	output = w.tofu("plan", "-out=plan.zip") + w.tofu("apply", "plan.zip")
	places := map[string]string{"output": output, "state": w.state()}
	for _, match := range privateState.FindAllStringSubmatch(w.state(), -1) {
		private, err := base64.StdEncoding.DecodeString(match[1])
		must(w.t, err)
		for _, quoted := range strings.Split(string(private), `"`) {
			value, _ := base64.StdEncoding.DecodeString(quoted) // the framework encodes the values again
			places["private state"] += quoted + string(value)
		}
	}
	contains(w.t, places["private state"], `"Name"`)
	plan, err := zip.OpenReader(filepath.Join(w.dir, "plan.zip"))
	must(w.t, err)
	defer plan.Close()
	for _, file := range plan.File {
		r, err := file.Open()
		must(w.t, err)
		data, err := io.ReadAll(r)
		must(w.t, err)
		places["plan's "+file.Name] = string(data)
	}
	for place, text := range places {
		if strings.Contains(text, secret) {
			w.t.Errorf("the %s has the secret", place)
		}
	}
	return output
}

// expectRepair checks that an apply restores the settings that the CLI has shown before.
func expectRepair(t *testing.T, w *workspace, before string, drift changes) {
	t.Helper()
	w.expectPlan(drift)
	w.apply()
	after := w.fleet.settings()
	if after != before {
		t.Errorf("the settings were\n%s\nand after the repair are\n%s", before, after)
	}
	w.expectPlan(nil)
}

func repairChanges(t *testing.T, w *workspace, f *fleet) {
	before := f.settings()
	f.script(`
		tenant revoke shop host_access
		tenant quota blog --backups 1Gi
		member add --group sso:shop -t shop --role admin
		repo link ` + f.repository("blog") + ` -t blog --protect release/* --poll 2m
		pool unscale shop
		pool rm shop
		pool create shop --shared
		pool scale shared --max 9 --tag gpu=yes
		env set staging --domain other.example.com --iam-role shop=arn:aws:iam::123456789012:role/shop
		var set REGION elsewhere -t shop
		actions runner set large,self-hosted --image other:1`)
	f.pipe("policy: production\npromote: { auto: false }\n", "policy", "apply", "-f", "-")
	f.pipe("another value", "secret", "set", "db-url", "-t", "shop")
	expectRepair(t, w, before, changes{
		`slipway_tenant.team["shop"]`:           "update",
		`slipway_tenant.team["blog"]`:           "update",
		`slipway_role_binding.team["shop"]`:     "update",
		`slipway_repository.team["blog"]`:       "update",
		`slipway_pool.shop`:                     "replace",
		`slipway_scaling_group.hosts["shop"]`:   "create",
		`slipway_scaling_group.hosts["shared"]`: "update",
		`slipway_environment.tier["staging"]`:   "update",
		`slipway_policy.production`:             "update",
		`slipway_variable.region`:               "update",
		`slipway_secret.db_url`:                 "update",
		`slipway_actions_runner.large`:          "update",
	})
}

func repairRemovals(t *testing.T, w *workspace, f *fleet) {
	before := f.settings()
	f.script(`
		member rm --group sso:blog -t blog
		repo unlink ` + f.repository("shop") + ` -t shop
		pool unscale shop
		pool rm shop
		env rm staging
		policy rm production
		var rm REGION -t shop
		secret rm db-url -t shop
		actions runner rm large,self-hosted`)
	expectRepair(t, w, before, changes{
		`slipway_role_binding.team["blog"]`:   "create",
		`slipway_repository.team["shop"]`:     "create",
		`slipway_pool.shop`:                   "create",
		`slipway_scaling_group.hosts["shop"]`: "create",
		`slipway_environment.tier["staging"]`: "create",
		`slipway_policy.production`:           "create",
		`slipway_variable.region`:             "create",
		`slipway_secret.db_url`:               "create",
		`slipway_actions_runner.large`:        "create",
	})
}

// build runs on a host that the example's group starts, with its variable and its repaired secret.
func build(t *testing.T, w *workspace, f *fleet) {
	run := func() string { return f.cli("run", "--repo", f.repository("shop"), "-t", "shop", "--follow") }
	result := func(secret string) string {
		return fmt.Sprintf("region eu-west-1, secret %x", sha256.Sum256([]byte(secret)))
	}
	contains(t, run(), result(dbURL))

	const rotated = "postgres://shop:battery-staple@db.example.com/shop"
	w = w.with("TF_VAR_db_url=" + rotated)
	w.expectPlan(nil)
	w.edit("value_wo_version = 1", "value_wo_version = 2")
	w.applyWithoutLeaking(rotated)
	contains(t, run(), result(rotated))
}

func refuseDestroy(t *testing.T, w *workspace, f *fleet) {
	image := strings.TrimPrefix(f.outside.URL, "http://") + "/image@sha256:" + strings.Repeat("0", 64)
	for _, name := range []string{"api", "web"} {
		f.pipe("{service: "+name+", deploy: {replicas: 0}}", "deploy", "staging", "-t", "shop", "-f", "-", "--image", image)
	}
	before := f.settings()
	contains(t, w.fails("destroy", "-auto-approve"),
		`Cannot destroy slipway_tenant "shop"`, "service staging/api", "service staging/web",
		`Cannot destroy slipway_environment "staging"`, "service api of tenant shop, service web of tenant shop")
	w.edit("name             = each.key", `name = "new-${each.key}"`)
	contains(t, w.fails("apply", "-auto-approve"), `Cannot destroy slipway_tenant "shop"`)
	w.edit(`name = "new-${each.key}"`, "name = each.key")
	if f.settings() != before {
		t.Errorf("a refused destroy has changed the settings from\n%s\nto\n%s", before, f.settings())
	}
	f.script("service retire api -t shop\nservice retire web -t shop")
	eventually(t, "the services are gone", func() bool { return !strings.Contains(f.cli("service", "ls", "-t", "shop"), "staging") })
}

func destroy(t *testing.T, w *workspace, f *fleet) {
	contains(t, w.tofu("destroy", "-auto-approve"), "16 destroyed")
	for command, name := range map[string]string{
		"tenant ls": "shop", "pool ls": "shop", "env ls": "staging", "policy ls": "production", "actions show": "large",
	} {
		out := f.cli(strings.Fields(command)...)
		if strings.Contains(out, name) {
			t.Errorf("slipway %s still shows %s:\n%s", command, name, out)
		}
	}
}
