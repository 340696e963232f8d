//go:build e2e

package e2e

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const dbURL = "postgres://shop:correct-horse@db.example.com/shop"

// workspace is a directory with Terraform files and their state.
type workspace struct {
	t     *testing.T
	fleet *fleet
	dir   string
	env   []string
}

// guideExample returns the block of HCL in the guide that has the text marker.
func guideExample(t *testing.T, marker string) string {
	guide := readFile(t, "../../../../docs/operate/terraform.md")
	for _, block := range regexp.MustCompile("(?s)```hcl\n(.*?)```").FindAllStringSubmatch(guide, -1) {
		if strings.Contains(block[1], marker) {
			return block[1]
		}
	}
	t.Fatalf("the guide has no example with %q", marker)
	return ""
}

func twoTeams(t *testing.T) string { return guideExample(t, "required_providers") }

// header returns the guide's terraform block and variables.
func header(t *testing.T) string {
	text, _, _ := strings.Cut(twoTeams(t), "locals {")
	return text
}

// newWorkspace installs the provider as the guide does. No registry knows its address, so nothing else can supply it.
func (f *fleet) newWorkspace(config string) *workspace {
	w := &workspace{t: f.t, fleet: f, dir: f.t.TempDir()}
	w.env = append(f.env(),
		"HOME="+w.dir,
		"CHECKPOINT_DISABLE=1",
		"TF_IN_AUTOMATION=1",
		"TF_INPUT=0",
		"TF_VAR_git="+f.outside.URL+"/git",
		"TF_VAR_db_url="+dbURL,
	)
	must(f.t, os.Mkdir(filepath.Join(w.dir, ".terraform.d"), 0o755))
	must(f.t, os.Symlink(setting(f.t, "SLIPWAY_MIRROR"), filepath.Join(w.dir, ".terraform.d/plugins")))
	w.write(config)
	w.tofu("init")
	return w
}

func (w *workspace) write(config string) { writeFile(w.t, filepath.Join(w.dir, "main.tf"), config) }

// edit replaces text in the configuration, given as pairs of old and new.
func (w *workspace) edit(pairs ...string) {
	w.t.Helper()
	config := readFile(w.t, filepath.Join(w.dir, "main.tf"))
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(config, pairs[i]) {
			w.t.Fatalf("the configuration lacks %q", pairs[i])
		}
	}
	w.write(strings.NewReplacer(pairs...).Replace(config))
}

// with returns the workspace with further environment variables.
func (w *workspace) with(env ...string) *workspace {
	other := *w
	other.env = append(w.env[:len(w.env):len(w.env)], env...)
	return &other
}

// asViewer returns the workspace with a token that can only read.
func (w *workspace) asViewer() *workspace {
	token := w.fleet.cli("token", "create", "--user", "review", "--role", "viewer", "--all-tenants", "--quiet")
	return w.with("SLIPWAY_TOKEN=" + strings.TrimSpace(token))
}

// in returns the workspace for use in a subtest.
func (w *workspace) in(t *testing.T) *workspace {
	f := *w.fleet
	f.t = t
	return &workspace{t: t, fleet: &f, dir: w.dir, env: w.env}
}

func (w *workspace) command(verb string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(w.t.Context(), setting(w.t, "SLIPWAY_TOFU"), append([]string{verb, "-no-color"}, args...)...)
	cmd.Dir = w.dir
	cmd.Env = w.env
	return cmd
}

func (w *workspace) tofu(verb string, args ...string) string {
	w.t.Helper()
	out, err := w.command(verb, args...).CombinedOutput()
	if err != nil {
		w.t.Fatalf("tofu %s: %v\n%s", verb, err, out)
	}
	return string(out)
}

// fails returns the output of a command that must fail.
func (w *workspace) fails(verb string, args ...string) string {
	w.t.Helper()
	out, err := w.command(verb, args...).CombinedOutput()
	if err == nil {
		w.t.Fatalf("tofu %s has succeeded:\n%s", verb, out)
	}
	return string(out)
}

func (w *workspace) apply() string {
	w.t.Helper()
	return w.tofu("apply", "-auto-approve")
}

// changes maps the address of a resource to its planned action.
type changes map[string]string

func (w *workspace) expectPlan(want changes) {
	w.t.Helper()
	got := changes{}
	for line := range strings.Lines(w.tofu("plan", "-json")) {
		var message struct {
			Type   string
			Change struct {
				Action   string
				Resource struct{ Addr string }
			}
		}
		must(w.t, json.Unmarshal([]byte(line), &message))
		isEphemeral := strings.HasPrefix(message.Change.Resource.Addr, "ephemeral.")
		if message.Type == "planned_change" && !isEphemeral {
			got[message.Change.Resource.Addr] = message.Change.Action
		}
	}
	if !maps.Equal(got, want) {
		w.t.Fatalf("planned %v\nwant %v\n%s", got, want, w.tofu("plan"))
	}
}

func (w *workspace) state() string { return readFile(w.t, filepath.Join(w.dir, "terraform.tfstate")) }

// ids returns the import ID of each resource in the state, by address.
func (w *workspace) ids() map[string]string {
	var shown struct {
		Values struct {
			Root struct {
				Resources []struct {
					Address string
					Values  struct{ ID string }
				}
			} `json:"root_module"`
		}
	}
	must(w.t, json.Unmarshal([]byte(w.tofu("show", "-json")), &shown))
	ids := map[string]string{}
	for _, r := range shown.Values.Root.Resources {
		ids[r.Address] = r.Values.ID
	}
	return ids
}

// expectImport checks that a new workspace with the same files imports all resources without a change.
func (w *workspace) expectImport() {
	w.t.Helper()
	imports := ""
	want := changes{}
	for address, id := range w.ids() {
		quoted, err := json.Marshal(id)
		must(w.t, err)
		imports += "import {\n to = " + address + "\n id = " + string(quoted) + "\n}\n"
		want[address] = "import"
	}
	other := w.fleet.newWorkspace(readFile(w.t, filepath.Join(w.dir, "main.tf")) + imports)
	other.expectPlan(want)
	other.apply()
	other.expectPlan(nil)
}
