package toolclient

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const putAndGets = `{"ID":1,"Command":"put","ActionID":"AQ==","OutputID":"Ag==","BodySize":5}

"aGVsbG8="
{"ID":2,"Command":"put","ActionID":"Aw==","OutputID":"Ag==","BodySize":5}

"aGVsbG8="
{"ID":3,"Command":"get","ActionID":"Aw=="}

{"ID":4,"Command":"get","ActionID":"BA=="}

`

func TestGoWorksWithoutAGateway(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var out bytes.Buffer
	err := ServeGo(strings.NewReader(putAndGets), &out, GoVerb, filepath.Join(dir, "none"), dir, dir)
	var got []string
	for line := range bytes.Lines(out.Bytes()) {
		var res goResponse
		_ = json.Unmarshal(line, &res)
		content, _ := os.ReadFile(res.DiskPath)
		got = append(got, fmt.Sprint(res.ID, res.Miss, " ", res.Err, string(content)))
	}
	want := []string{"0 false ", "1 false hello", "2 false hello", "3 false hello", "4 true "}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
}

func FuzzServeGo(f *testing.F) {
	f.Add(putAndGets)
	f.Add("{\"Command\":\"put\",\"BodySize\":9223372036854775807}\n\"")
	f.Fuzz(func(t *testing.T, input string) {
		dir := t.TempDir()
		var out bytes.Buffer
		_ = ServeGo(strings.NewReader(input), &out, GoVerb, filepath.Join(dir, "none"), dir, dir)
		for line := range bytes.Lines(out.Bytes()) {
			if !json.Valid(line) {
				t.Errorf("it answered %q", line)
			}
		}
	})
}

func TestConfigureKeepsTheStepsSettings(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	err := os.WriteFile(home+"/.bazelrc", []byte("build -k"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	config, _ := json.Marshal(Config{Tools: []string{"turbo", "sccache", "bazel", "gradle"}, Scratch: t.TempDir(), OwnHome: true})
	own := []string{"TURBO_TOKEN=secret", "RUSTC_WRAPPER=", "HOME=" + home, "GRADLE_USER_HOME=.bazelrc"}
	env, warnings := Configure(Step{Env: append(own, Variable+"="+string(config)), Dir: home})
	if !slices.Equal(env[:len(own)], own) || strings.Contains(fmt.Sprint(env), "TURBO_API") {
		t.Errorf("the environment is %q", env)
	}
	if !strings.Contains(warnings, "turbo is off: the step sets TURBO_TOKEN") || !strings.Contains(warnings, "set GRADLE_USER_HOME") {
		t.Errorf("the warnings are %q", warnings)
	}
	settings, _ := os.ReadFile(home + "/.bazelrc")
	if !bytes.HasPrefix(settings, []byte("try-import ")) || !bytes.HasSuffix(settings, []byte("\nbuild -k")) {
		t.Errorf(".bazelrc is %q", settings)
	}
}

func TestCrashOfTheGatewayIsAMiss(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(dir, HTTPSocket))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	}()
	config, _ := json.Marshal(Config{Tools: []string{"nx"}, Scratch: dir, Sockets: dir})
	env, _ := Configure(Step{Env: []string{Variable + "=" + string(config)}})
	_, url, _ := strings.Cut(env[0], "=")
	res, err := http.Get(url + "/v1/cache/1")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusNotFound {
		t.Errorf("got %s", res.Status)
	}
}

func TestRelayIsExemptFromTheImagesProxy(t *testing.T) {
	t.Parallel()
	config, _ := json.Marshal(Config{Tools: []string{"nx"}, Scratch: t.TempDir()})
	env, _ := Configure(Step{Env: []string{"http_proxy=http://proxy.test", "no_proxy=corp.test", Variable + "=" + string(config)}})
	if !slices.Contains(env, "no_proxy=corp.test,127.0.0.1") || !slices.Contains(env, "NO_PROXY=corp.test,127.0.0.1") {
		t.Errorf("the environment is %q", env)
	}
}

func TestGoCanExpireTestResultsOnANewHost(t *testing.T) {
	t.Parallel()
	for variable, cache := range map[string]string{"HOME": ".cache/go-build", "XDG_CACHE_HOME": "go-build", "GOCACHE": "."} {
		t.Run(variable, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "new")
			config, _ := json.Marshal(Config{Tools: []string{"go"}, Scratch: t.TempDir()})
			env, _ := Configure(Step{Env: []string{variable + "=" + dir, Variable + "=" + string(config)}})
			clean := exec.Command("sh", "-ec", "go telemetry off; GOCACHEPROG= go clean -testcache")
			clean.Dir = t.TempDir()
			clean.Env = slices.Concat(env, []string{"PATH=" + os.Getenv("PATH"), "XDG_CONFIG_HOME=" + clean.Dir})
			out, err := clean.CombinedOutput()
			if err == nil {
				_, err = os.Stat(filepath.Join(dir, cache, "testexpire.txt"))
			}
			if err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

func TestUnusableToolsAreExplained(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, tool, help, reason string
		configured               bool
	}{
		{"sccache with WebDAV", "sccache", "Enabled features: S3: false WebDAV:    true", "", true},
		{"sccache of Debian 13", "sccache", "Enabled features: S3: false WebDAV:    false", "without WebDAV", false},
		{"sccache of Debian 12", "sccache", "Enabled features: S3: false Azure: false", "without WebDAV", false},
		{"an old sccache with all features", "sccache", "Enabled features: S3: true Azure: true", "", true},
		{"an old Go", "go", "", "the step has Go 1.23", true},
	} {
		dir := t.TempDir()
		program := filepath.Join(dir, "bin", c.tool)
		syscall.ForkLock.RLock() // a child of another test would keep the program open for writing
		err := writeFile(program, "#!/bin/sh\necho '"+c.help+"'")
		syscall.ForkLock.RUnlock()
		err = errors.Join(err, os.Chmod(program, 0o755), writeFile(dir+"/VERSION", "go1.23.4\n"))
		if err != nil {
			t.Fatal(err)
		}
		config, _ := json.Marshal(Config{Tools: []string{c.tool}, Scratch: dir})
		env, _ := Configure(Step{Env: []string{"PATH=" + dir + "/bin", Variable + "=" + string(config)}})
		reason, _ := os.ReadFile(ReasonFile(dir, c.tool))
		if !strings.Contains(string(reason), c.reason) || (len(env) > 1) != c.configured {
			t.Errorf("%s: the reason is %q, and the environment %q", c.name, reason, env)
		}
	}
}
