package dockerproxy

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// Container jobs and Docker actions have the socket below /var/run, which is a link in Debian.
func TestContainerWithMountsBelowLinksGetsTheCA(t *testing.T) {
	testkit.Integration(t)
	const line = "cHJpdmF0ZSBDQSBvZiBhIHRlc3Qu"
	dir := t.TempDir()
	ca := filepath.Join(dir, "ca.pem")
	err := os.WriteFile(ca, []byte("-----BEGIN CERTIFICATE-----\n"+line+"\n-----END CERTIFICATE-----\n"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	setting, err := json.Marshal(hostnet.Network{CAFile: ca, BundleFile: ca})
	if err != nil {
		t.Fatal(err)
	}
	b := live(t)
	source := b.docker("run", "-d", testImage, "sh", "-c", "rm -rf /var/run; mkdir -p /run; ln -s /run /var/run")
	b.docker("wait", source)
	image := b.docker("commit", source)
	b.docker("rm", source)
	t.Setenv("SLIPWAY_HOST_NETWORK", string(setting))

	const script = `grep -q ` + line + ` "$SSL_CERT_FILE" && test -S /var/run/docker.sock && test -f /var/run/files/ca.pem`
	started := b.docker("run", "-d", "-v", "/var/run/docker.sock:/var/run/docker.sock:ro",
		"--mount", "type=bind,source="+dir+",target=/var/run/files", image, "sh", "-c", script)
	if code := b.docker("wait", started); code != "0" {
		t.Errorf("the container lacks a mount or the CA: exit code %s", code)
	}
	// Not every engine refuses the copy, so check the cause too.
	targets := b.docker("inspect", "-f", "{{range .Mounts}}{{.Destination}} {{end}}", started)
	if strings.Contains(targets, "/var/run") {
		t.Errorf("a mount lies below the link: %s", targets)
	}
	if all := b.docker("ps", "-aq", "--no-trunc", "--filter", "label=io.slipway.attempt="+b.Attempt); all != started {
		t.Errorf("the attempt's containers are %q, want only %s", all, started)
	}
	b.docker("rm", started)
	b.docker("rmi", image)
}
