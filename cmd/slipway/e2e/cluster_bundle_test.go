//go:build e2e

package e2e

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
)

// bundle is the result of `slipway doctor --bundle -o json`, and the files of the archive.
type bundle struct {
	Leader string
	Nodes  []struct {
		ID, Name, Directory string
		Collected           bool
		Problems            []string
	}
	files map[string]string
}

// bundle collects one, and checks that each collected node has all its files.
func (f *fleet) bundle(flags ...string) *bundle {
	f.t.Helper()
	path := f.path("bundle.tar.gz")
	b := &bundle{}
	f.must(append([]string{"doctor", "--bundle", path, "-o", "json"}, flags...)...).decode(f.t, b)
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		f.t.Fatalf("the bundle: %v, %v", info, err)
	}
	b.files, err = readBundle(path)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, node := range b.Nodes {
		if node.Collected == (len(node.Problems) > 0) || !strings.Contains(b.files["index.json"], node.ID) {
			f.t.Errorf("node %+v, index %s", node, b.files["index.json"])
		}
		for name, want := range map[string]string{
			"version.txt": "v0.", "settings.json": `"log_level": "`, "status.json": `"time"`, "log.txt": " INFO ",
			"metrics.txt": "\ngo_goroutines ", "goroutines.txt": "lifecycle.(*Group).Run",
		} {
			got := b.files[node.Directory+"/"+name]
			if node.Collected && !strings.Contains(got, want) {
				f.t.Errorf("%s/%s lacks %q: %.300s", node.Directory, name, want, got)
			}
		}
	}
	return b
}

func readBundle(path string) (map[string]string, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	for archive := tar.NewReader(unzipped); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(archive)
		if err != nil {
			return nil, err
		}
		files[strings.TrimPrefix(header.Name, "slipway-bundle/")] = string(text)
	}
}

// has checks which nodes were collected, by name or else by ID.
func (b *bundle) has(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, node := range b.Nodes {
		if node.Collected {
			got = append(got, cmp.Or(node.Name, node.ID))
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("collected %v, want %v: %+v", got, want, b.Nodes)
	}
}

func (b *bundle) contains(text string) bool {
	for _, content := range b.files {
		if strings.Contains(content, text) {
			return true
		}
	}
	return false
}

// lacks searches all files for the secrets, plain and encoded.
func (b *bundle) lacks(t *testing.T, secrets map[string]string) {
	t.Helper()
	for what, secret := range secrets {
		quoted, _ := json.Marshal(secret)
		forms := []string{
			secret, strings.Trim(string(quoted), `"`), url.QueryEscape(secret), url.User(secret).String(),
			hex.EncodeToString([]byte(secret)), strings.Trim(fmt.Sprint([]byte(secret)), "[]"),
		}
		for offset := range 3 { // inside a longer text, base64 has three alignments
			aligned := []byte(secret[offset:])
			aligned = aligned[:len(aligned)/3*3]
			forms = append(forms, base64.StdEncoding.EncodeToString(aligned), base64.URLEncoding.EncodeToString(aligned))
		}
		for name, content := range b.files {
			for _, form := range forms {
				at := strings.Index(content, form)
				if at >= 0 {
					t.Errorf("%s has the %s: %s", name, what, content[max(0, at-200):at+len(form)])
				}
			}
		}
	}
}

// clusterSecrets returns the keys in the file of the cluster secret.
func (c *council) clusterSecrets() map[string]string {
	c.t.Helper()
	rest, err := os.ReadFile(filepath.Join(c.home, "secret"))
	if err != nil {
		c.t.Fatal(err)
	}
	keys := map[string]string{}
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		keys["cluster secret's "+block.Type] = string(block.Bytes[len(block.Bytes)-24:])
	}
	return keys
}

// TestE2EBundle plants secrets in a cluster, makes its nodes log some of them, and searches the bundles that it
// collects with a leader, without one, and from a coordinator that has started without a quorum.
//
//test:once
func TestE2EBundle(t *testing.T) {
	t.Parallel()
	// They are short, so that the rule for long random words does not hide a fault of the others.
	secrets := map[string]string{
		"tenant secret": "tenant-s3cret", "step output": "printed-by-step", "output of a step": "passed-on-value",
		"proxy password": "proxy&pa55", "OTLP header": "otlp-t0ken", "OTLP path": "otlp-path-key",
		"step variable": "step-env-value", "agent's environment": "host-env-value", "output of the health command": "health-says",
	}
	// As the proxy and the OTLP receiver, it refuses each request and repeats it.
	parrot := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "refused "+r.Header.Get("Authorization"), http.StatusBadRequest)
	}))
	defer parrot.Close()
	proxy := "http://" + url.UserPassword("ada", secrets["proxy password"]).String() + "@" + parrot.Listener.Addr().String()
	c := newCouncil(t)
	c.raftMultiplier = 3
	c.more = fmt.Sprintf("log_level: debug\nnetwork: { proxy: %q }\notlp: { endpoint: %q, headers: { authorization: Bearer %s } }\n",
		proxy, parrot.URL+"/"+secrets["OTLP path"], secrets["OTLP header"])
	c.foundThree()
	maps.Copy(secrets, c.clusterSecrets())
	survivor := c.seats[0]
	f := c.fleet(survivor)
	secrets["API token"] = f.token
	secrets["S3 access key"] = c.store.AccessKey
	secrets["S3 secret key"] = c.store.SecretKey

	var joinToken struct{ Secret string }
	f.must("agent", "token", "create", "--uses", "3", "-o", "json").decode(t, &joinToken)
	secrets["join token"] = joinToken.Secret[strings.LastIndexByte(joinToken.Secret, '.')+1:]
	join := func(name string, flags ...string) *host {
		f.must("agent", "join", survivor.NodeAddr, "--token", joinToken.Secret, "--data", f.path(name))
		return f.launch(&host{bin: f.bin, name: name, dir: f.path(name), flags: flags, env: []string{"HOST_KEY=" + secrets["agent's environment"]}}, true)
	}
	join("builder", "--log-level", "debug", "--set", "network.proxy="+proxy, "--set", "step_env=KEY="+secrets["step variable"])
	sick := join("sick", "--set", "health_command=printf health-%s says; exit 1")
	join("stopped").end(syscall.SIGKILL)

	forge := githubtest.Start(t, githubtest.Token).Config()
	secrets["forge token"] = forge.Token
	f.feed(forge.Token, "forge", "add", "github", "--url", forge.URL)
	f.feed(secrets["tenant secret"], "secret", "set", "key")
	var member struct{ Secret string }
	f.must("token", "create", "--user", "ada", "--role", "admin", "--tenant", "default", "-o", "json").decode(t, &member)
	secrets["tenant's token"] = member.Secret
	const workflow = `
defaults: { executor: process, tags: { host: builder } }
steps:
  - id: s
    secrets: { SECRET: key }
    outputs: [value]
    run: |
      echo "printed-by-step $SECRET $KEY"
      echo printed-by-step >&2
      echo value=passed-on-value >>"$SLIPWAY_REPORT_DIR/outputs"
      %s
`
	f.run(fmt.Sprintf(workflow, "exit 3")).ends(t, 1, "s=failed(exit_code)")
	running := f.submit(fmt.Sprintf(workflow, "sleep 600"))
	f.awaitLog(running.ID+"/s", secrets["step output"])
	c.eventually("the nodes have logged secrets", func() bool {
		return len(filesWith(t, []string{sick.log}, secrets["output of the health command"])) > 0 &&
			len(filesWith(t, []string{c.seats[0].dir + ".log", c.seats[1].dir + ".log", c.seats[2].dir + ".log"}, secrets["OTLP header"])) > 0
	})

	tenantAdmin := *f
	tenantAdmin.token = member.Secret
	tenantAdmin.code(6, []string{"cluster administrator"}, "doctor", "--bundle", f.path("refused.tar.gz"))
	left, _ := filepath.Glob(f.path("*refused*"))
	if len(left) > 0 {
		t.Errorf("a refused command has left %v", left)
	}

	b := f.bundle()
	b.has(t, c.seats[0].Node, c.seats[1].Node, c.seats[2].Node, "builder", "sick")
	b.lacks(t, secrets)
	for _, text := range []string{"dropping traces", "health_command failed", `"state": "running"`, `"network.proxy": "` + parrot.URL, "is not connected"} {
		if !b.contains(text) {
			t.Errorf("the bundle lacks %q", text)
		}
	}
	if b.Leader == "" || !strings.Contains(f.must("audit", "ls", "-o", "json").String(), "diagnostics.export") {
		t.Errorf("the leader is %q, or the audit log lacks the export", b.Leader)
	}

	c.seats[1].end(syscall.SIGKILL)
	c.seats[2].end(syscall.SIGKILL)
	c.eventually("the agents have noticed that there is no leader", func() bool {
		return c.status(survivor).Leader == "" && len(filesWith(t, []string{sick.log}, "does not acknowledge heartbeats")) > 0
	})
	f.URL = c.seats[1].URL + "," + survivor.URL
	b = f.bundle()
	b.has(t, survivor.Node, "builder", "sick")
	b.lacks(t, secrets)
	if b.Leader != "" || len(b.Nodes) != 6 || !b.contains("there is no leader") {
		t.Errorf("without a leader: %+v", b.Nodes)
	}

	survivor.end(syscall.SIGKILL)
	survivor.start()
	f.URL = survivor.URL
	c.eventually("the command names the remedy for a coordinator that cannot check tokens", func() bool {
		refusal := f.do("doctor", "--bundle", f.path("refused.tar.gz")).String()
		return strings.Contains(refusal, "is starting") && strings.Contains(refusal, "add --coordinator")
	})
	f.token = ""
	b = f.bundle("--coordinator", survivor.config)
	b.has(t, survivor.Node)
	b.lacks(t, secrets)
}
