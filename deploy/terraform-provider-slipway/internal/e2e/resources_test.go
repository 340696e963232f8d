//go:build e2e

package e2e

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestEveryAttribute(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	f.cli("user", "link", "admin")
	w := f.newWorkspace(header(t) + readFile(t, "testdata/attributes.tf"))
	w.apply()
	w.expectPlan(nil)
	contains(t, f.cli("tenant", "quota", "shop", "-o", "json"), `"running_steps": 3`, `"cpu_millis": "100"`, `"retained_bytes": "4194304"`)
	contains(t, f.cli("env", "show", "beta", "-o", "json"), `"shop/api": "arn:aws:iam::123456789012:role/api"`, `"external_tls": true`)
	contains(t, f.cli("repo", "ls", "-o", "json"), `"poll_seconds": 90`, `"ci.yml:scan"`, `"path": "services/api"`)
	w.expectImport()

	// Without the optional lines, every setting must return to its default. Otherwise the import would differ.
	var minimal strings.Builder
	for line := range strings.Lines(readFile(t, filepath.Join(w.dir, "main.tf"))) {
		if !strings.Contains(line, "# optional") {
			minimal.WriteString(line)
		}
	}
	w.write(minimal.String())
	contains(t, w.apply(), "0 added, 6 changed, 0 destroyed")
	w.expectImport()

	// The variable and the secret outlive their link.
	f.script("repo unlink " + f.repository("shop") + " -t shop")
	w.expectPlan(changes{"slipway_repository.shop": "create"})
	w.tofu("destroy", "-auto-approve", "-target=slipway_variable.scoped", "-target=slipway_secret.of_repo")
	left := f.cli("var", "ls", "-t", "shop") + f.cli("secret", "ls", "-t", "shop")
	if strings.Contains(left, "services/api") {
		t.Errorf("a variable or secret of the link is left:\n%s", left)
	}
	contains(t, left, "of-tenant", "beta")
}

func TestNormalizedValuesAreNotDrift(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + readFile(t, "testdata/spellings.tf"))
	w.apply()
	w.expectPlan(nil)
	f.script("env set beta --domain other.example.com")
	w.expectPlan(changes{"slipway_environment.beta": "update"})
	w.apply()
	w.expectPlan(nil)
	contains(t, w.tofu("destroy", "-auto-approve"), "6 destroyed")
	left := f.cli("member", "ls", "-t", "default") + f.cli("var", "ls") + f.cli("repo", "ls")
	for _, name := range []string{"sso:ops", "REGION", "shop.git"} {
		if strings.Contains(left, name) {
			t.Errorf("%s is left:\n%s", name, left)
		}
	}
}

func TestErrorsAppearAtTheAttribute(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	f.script("var set TAKEN mine")
	w := f.newWorkspace(header(t) + readFile(t, "testdata/invalid.tf"))
	out := w.fails("plan")
	for line := range strings.Lines(readFile(t, "testdata/invalid.tf")) {
		if strings.Contains(line, "# ") {
			_, message, _ := strings.Cut(strings.TrimSpace(line), "# ")
			// OpenTofu quotes the attribute's line, and then the server's message.
			quoted := strings.Join(strings.Fields(line), " ")
			contains(t, out, quoted+" "+message)
		}
	}
	contains(t, out, `it already exists; to manage it, import it with the ID "tenant=default,name=TAKEN"`)
	contains(t, f.cli("var", "ls"), "mine")

	w.write(header(t) + `resource "slipway_tenant" "quota" { name = "quota" }`)
	w.apply()
	f.script("tenant rm quota")
	contains(t, w.fails("plan"), "its name cannot be used again")
}

func TestRunnersKeepTheirOrder(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	f.script("actions runner set unmanaged --image unmanaged:1")
	w := f.newWorkspace(header(t) + `
		resource "slipway_actions_runner" "any" {
			labels = ["ubuntu-*"]
			image  = "any:1"
		}
		resource "slipway_actions_runner" "specific" {
			count  = 10
			labels = ["ubuntu-${count.index}"]
			image  = "specific:${count.index}"
			before = count.index == 0 ? [slipway_actions_runner.any.id] : []
		}`)
	expectOrder := func() {
		t.Helper()
		w.apply()
		w.expectPlan(nil)
		shown := f.cli("actions", "show")
		contains(t, shown, "unmanaged:1")
		if strings.Count(shown, "specific:") != 10 || strings.Index(shown, "specific:0") > strings.Index(shown, "any:1") {
			t.Errorf("want ten specific runners, the first of them before ubuntu-*:\n%s", shown)
		}
	}
	expectOrder()
	f.script("actions runner set ubuntu-* --image any:1 --first")
	w.expectPlan(changes{"slipway_actions_runner.specific[0]": "update"})
	expectOrder()
}

func TestCertificate(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	chain, key := newCertificate(t, "*.beta.example.com")
	w := f.newWorkspace(header(t)+`
		variable "chain" { ephemeral = true }
		variable "key" { ephemeral = true }
		resource "slipway_environment" "beta" {
			name                   = "beta"
			domain                 = "beta.example.com"
			certificate_wo         = var.chain
			key_wo                 = var.key
			certificate_wo_version = 1
		}`).with("TF_VAR_chain="+chain, "TF_VAR_key="+key)
	w.applyWithoutLeaking(strings.Split(key, "\n")[1])
	w.expectPlan(nil)

	otherChain, otherKey := newCertificate(t, "api.beta.example.com")
	writeFile(t, filepath.Join(f.dir, "other.pem"), otherChain+otherKey)
	for _, drift := range []string{"--tls-cert other.pem", "--no-tls"} {
		f.script("env set beta " + drift)
		w.expectPlan(changes{"slipway_environment.beta": "update"})
		w.apply()
		contains(t, f.cli("env", "show", "beta", "-o", "json"), "*.beta.example.com")
	}

	w.edit("certificate_wo_version = 1", "")
	contains(t, w.fails("plan"), "other than 0 together")
	w.edit("var.chain", "null", "var.key", "null")
	w.apply()
	if strings.Contains(f.cli("env", "show", "beta", "-o", "json"), "*.beta.example.com") {
		t.Error("the certificate is left")
	}
}

func newCertificate(t *testing.T, name string) (chain, key string) {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{name}, NotAfter: time.Now().Add(24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	encodedKey, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	return encodePEM("CERTIFICATE", certificate), encodePEM("PRIVATE KEY", encodedKey)
}

func encodePEM(kind string, data []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}))
}

func TestJoinToken(t *testing.T) {
	fullFormOnly(t)
	f := startFleet(t, 1)
	w := f.newWorkspace(header(t) + guideExample(t, `ephemeral "slipway_join_token"`) + `
		resource "slipway_pool" "shared" {
			name   = "shared"
			shared = true
		}`)
	w.applyWithoutLeaking("SWJ1")
	joined, err := filepath.Glob(filepath.Join(w.dir, "builder/*"))
	if err != nil || len(joined) == 0 {
		t.Errorf("the agent has no credentials: %v", err)
	}
	w.expectPlan(nil)
	tokens := f.cli("agent", "token", "ls")
	if strings.Contains(tokens, "shared") {
		t.Errorf("a token is left:\n%s", tokens)
	}

	contains(t, w.asViewer().tofu("plan"), "The join token is a placeholder")

	w.edit("pool = slipway_pool.shared.id", "pool = slipway_pool.shared.id\nkeep = true\nnote = \"for later\"")
	w.expectPlan(nil)
	contains(t, f.cli("agent", "token", "ls"), "for later")
}

// A new object gets the defaults of the CLI and the API. An existing one keeps what it has.
func TestDefaultsChangeNoExistingObject(t *testing.T) {
	f := startFleet(t, 1)
	const tier = `tier = "development"`
	w := f.newWorkspace(header(t) + `
		resource "slipway_tenant" "new" { name = "new" }
		resource "slipway_tenant" "existing" {
			name   = "existing"
			grants = ["host_access"]
		}
		resource "slipway_environment" "new" { name = "new" }
		resource "slipway_environment" "existing" {
			name = "existing"
			` + tier + `
		}
`)
	w.apply()
	contains(t, f.cli("env", "show", "new", "-o", "json"), `"tier": "production"`)
	if tenants := f.cli("tenant", "ls"); strings.Count(tenants, "host_access") != 2 {
		t.Errorf("want host access only for the tenants default and existing:\n%s", tenants)
	}

	// This is the state that version 0.8.0 of the provider has for an environment without a tier.
	w.edit(tier, "# no tier")
	w.expectPlan(nil)
	w.expectImport()

	w.edit("# no tier", `domain = "existing.example.com"`)
	w.apply()
	contains(t, f.cli("env", "show", "existing", "-o", "json"), `"tier": "development"`, "existing.example.com")

	w.edit(`domain = "existing.example.com"`, `tier = ""`)
	contains(t, w.fails("plan"), "tier must not be empty")
}
