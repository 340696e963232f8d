//go:build e2e && hosts

package installs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// terraform runs one configuration against moto, with the profiles dev and prod.
type terraform struct {
	t   *testing.T
	dir string
	env []string
}

func newTerraform(t *testing.T, m *moto, dir string, variables map[string]any) *terraform {
	t.Helper()
	const profile = "[profile %s]\nregion = " + awsRegion + "\naws_access_key_id = %s\naws_secret_access_key = test\n"
	prodKey := m.accessKey(t, "arn:aws:iam::"+prodAccount+":role/admin")
	writeFile(t, dir, "aws-config", fmt.Sprintf(profile+profile, "dev", "test", "prod", prodKey))
	values, err := json.Marshal(variables)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, dir, "terraform.tfvars.json", string(values))
	tf := &terraform{t: t, dir: dir, env: []string{
		"HOME=" + dir, "CHECKPOINT_DISABLE=1", "TF_INPUT=0", "TF_CLI_ARGS=-no-color",
		"AWS_CONFIG_FILE=" + filepath.Join(dir, "aws-config"), "AWS_PROFILE=dev", "AWS_EC2_METADATA_DISABLED=true", "AWS_MAX_ATTEMPTS=3",
		// The proxies keep a call that ignores the endpoint on this machine.
		"AWS_ENDPOINT_URL=" + m.url, "HTTP_PROXY=" + m.url, "HTTPS_PROXY=" + m.url,
	}}
	tf.init()
	return tf
}

func writeFile(t *testing.T, dir, name, content string) {
	t.Helper()
	err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600)
	if err != nil {
		t.Fatal(err)
	}
}

func (tf *terraform) command(args ...string) *exec.Cmd {
	tf.t.Helper()
	cmd := exec.CommandContext(tf.t.Context(), needs.Cached(tf.t, "terraform/bin/terraform", ".ci/checks/terraform"), args...)
	cmd.Dir = tf.dir
	cmd.Env = tf.env
	return cmd
}

// refuses checks that a plan fails with the message.
func (tf *terraform) refuses(message string, flags ...string) {
	tf.t.Helper()
	var stderr bytes.Buffer
	cmd := tf.command(append([]string{"plan"}, flags...)...)
	cmd.Stderr = &stderr
	err := cmd.Run()
	unwrapped := strings.Join(strings.Fields(stderr.String()), " ")
	if err == nil || !strings.Contains(unwrapped, message) {
		tf.t.Errorf("the plan ended with %v, want a failure with %q\n%s", err, message, &stderr)
	}
}

func (tf *terraform) run(args ...string) []byte {
	tf.t.Helper()
	var stderr bytes.Buffer
	cmd := tf.command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		tf.t.Fatalf("terraform %s: %v\n%s", args[0], err, &stderr)
	}
	return out
}

func (tf *terraform) init() {
	tf.t.Helper()
	tf.run("init", "-plugin-dir="+needs.Cached(tf.t, "terraform/plugins", ".ci/checks/terraform"))
}

func (tf *terraform) apply() {
	tf.t.Helper()
	tf.run("apply", "-auto-approve", "-parallelism=30")
}

func (tf *terraform) decode(into any, args ...string) {
	tf.t.Helper()
	err := json.Unmarshal(tf.run(args...), into)
	if err != nil {
		tf.t.Fatal(err)
	}
}

// plan returns the planned actions by resource address.
func (tf *terraform) plan(flags ...string) map[string][]string {
	tf.t.Helper()
	tf.run(append([]string{"plan", "-out=plan"}, flags...)...)
	var plan struct {
		Changes []struct {
			Address string
			Change  struct{ Actions []string }
		} `json:"resource_changes"`
	}
	tf.decode(&plan, "show", "-json", "plan")
	actions := map[string][]string{}
	for _, c := range plan.Changes {
		actions[c.Address] = c.Change.Actions
	}
	return actions
}

// resources returns the attributes of the child modules' resources by address.
func (tf *terraform) resources() map[string]map[string]any {
	tf.t.Helper()
	var state struct {
		Values struct {
			Root struct {
				Modules []struct {
					Resources []struct {
						Address string
						Values  map[string]any
					}
				} `json:"child_modules"`
			} `json:"root_module"`
		}
	}
	tf.decode(&state, "show", "-json")
	all := map[string]map[string]any{}
	for _, module := range state.Values.Root.Modules {
		for _, r := range module.Resources {
			all[r.Address] = r.Values
		}
	}
	return all
}

// requestCertificate returns the ARN of a new ACM certificate in the development account.
func (m *moto) requestCertificate(t *testing.T) string {
	t.Helper()
	answer, err := m.call(t, "acm", "CertificateManager.RequestCertificate", `{"DomainName": "ci.example.com"}`)
	if err != nil {
		t.Fatal(err)
	}
	var certificate struct{ CertificateArn string }
	err = json.Unmarshal(answer, &certificate)
	if err != nil {
		t.Fatal(err)
	}
	return certificate.CertificateArn
}
