package logintest

import (
	"bufio"
	"bytes"
	_ "embed"
	"encoding/json"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

//go:embed oidc-provider.mjs
var script []byte

// StartOIDC runs the npm package oidc-provider until the test ends.
func StartOIDC(t testing.TB, redirectURIs ...string) Provider {
	t.Helper()
	node := needs.Program(t, "node")
	lock := needs.Cached(t, "oidc-provider-9.17.0/package-lock.json", ".ci/install/providers")
	file := filepath.Join(t.TempDir(), "oidc-provider.mjs")
	must(t, os.WriteFile(file, script, 0o600))
	var log bytes.Buffer
	cmd := exec.Command(node, append([]string{file}, redirectURIs...)...)
	cmd.Dir, cmd.Stderr = filepath.Dir(lock), &log
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = stdin.Close()
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Logf("oidc-provider: %v\n%s", err, &log)
		}
	})
	var p Provider
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if json.Unmarshal(lines.Bytes(), &p) == nil { // the package prints notices too
			return p
		}
	}
	t.Fatal("oidc-provider did not start")
	return p
}

// SignInOIDC opens a sign-in address that leads to StartOIDC's provider, and signs in there.
func (b *Browser) SignInOIDC(address, login string, groups ...string) Page {
	b.t.Helper()
	form := b.Open(address)
	if !strings.HasPrefix(form.URL.Path, "/interaction/") {
		return form // an error, or the provider remembers this browser
	}
	return b.Submit(form.URL.String(), url.Values{"login": {login}, "groups": {strings.Join(groups, ",")}})
}
