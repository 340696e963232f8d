package mask

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// Each part of these secrets contains the marker Zq, which no tool prints by itself.
var awkwardSecrets = []string{
	"Zq1first'Zq2second",
	"'Zq1''Zq2 Zq3'",
	"Zq1\"Zq2$Zq3`Zq4\\\\Zq5!Zq6'Zq7",
	"#Zq1 ~Zq2=~Zq3:~Zq4,Zq5*?[]{}()<>|&;^%+@/Zq6",
	"Zq1öZq2€Zq3😀Zq4",
	"Zq1\tZq2\x1bZq3\x7fZq4\x01Zq5'é",
	"Zq1  Zq2\\tZq3xx\\nZq4yy",
	"Zq1's line\nZq2 \"line\" $x\n",
	"Zq1's line\r\nZq2 line\r\n",
	strings.Repeat("Zq1'\"", 120),
}

const shellScript = `
echo "$S"; set -f; echo $S; printf '%s\r\n' "$S"
export -p | sed -n '/ S=/,$p'; set | sed -n '/^S=/,$p'
set -x; true --password "$S" "--password=$S"; COPY=$S`

const pythonScript = `
import base64, html, json, os, shlex, urllib.parse as u
for s in os.environ["ALL"].split("\x1e"):
    b = s.encode()
    print(repr(s), repr(b), [s + "'\""], json.dumps(s), json.dumps(s, ensure_ascii=False), json.dumps(json.dumps({"k": s})))
    print(repr(json.dumps(s)), shlex.quote(s), shlex.quote(json.dumps(s)), html.escape(s))
    print(u.quote(s), u.quote(s, safe=""), u.quote_plus(s), u.urlencode({"k": json.dumps(s)}))
    print(base64.encodebytes(b).decode(), base64.urlsafe_b64encode(b))`

// leak matches the marker, also in base64 at each offset.
var leak = regexp.MustCompile(`.{0,30}(Zq[0-9]|WnE|WnF|pxM|pxN|acT).{0,30}`)

func output(t *testing.T, env []string, command ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), needs.Program(t, command[0]), command[1:]...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME")}, env...)
	out, err := cmd.CombinedOutput()
	if err != nil || !leak.Match(out) {
		t.Fatalf("%s did not print the secret: %v\n%s", command[0], err, out)
	}
	return string(out)
}

func TestRealTools(t *testing.T) {
	t.Parallel()
	bash := []string{"bash", "-c", `printf '%q\n' "$S" "x$S"; declare -p S; echo "${S@Q}"; printf %s "$S" | base64` + shellScript}
	for name, c := range map[string]struct {
		locale  string
		command []string
	}{
		"bash":          {"C", bash},
		"bash in UTF-8": {"C.UTF-8", bash},
		"dash":          {"C", []string{"dash", "-c", shellScript}},
		"BusyBox":       {"C", []string{"busybox", "sh", "-c", shellScript}},
		"jq": {"C", []string{"jq", "-rn", `env.S | {k: .}, @json, @sh, @uri, @base64, @html, ([.] | @csv, @tsv),
			({k: .} | tojson | ., @json, @sh, @uri, @base64)`}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, secret := range awkwardSecrets {
				out := output(t, []string{"S=" + secret, "LC_ALL=" + c.locale}, c.command...)
				if found := leak.FindAllString(New(secret).String(out), 3); found != nil {
					t.Errorf("%.60q leaks as %q", secret, found)
				}
			}
		})
	}
	t.Run("Python", func(t *testing.T) {
		t.Parallel()
		out := output(t, []string{"ALL=" + strings.Join(awkwardSecrets, "\x1e"), "PYTHONUTF8=1"}, "python3", "-c", pythonScript)
		if found := leak.FindAllString(New(awkwardSecrets...).String(out), 10); found != nil {
			t.Errorf("leaks: %q", found)
		}
	})
}

//test:norace // slow, and without goroutines
func TestRealToolsSplitAndQuoteTwice(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const script = `set -fx; true $S; eval "$(jq -rn '@sh "X=\(env.S)"')"; jq -n 'env.S | @sh'`
	for _, command := range [][]string{
		{"bash", "-c", script},
		{"busybox", "sh", "-c", script},
		{"python3", "-c", `import os, shlex; print(["sh", "-c", "x " + shlex.quote(os.environ["S"])])`},
	} {
		for _, secret := range []string{"Zq1aa$x Zq2bb!", "Zq1 Zq2=a Zq3&b", "Zq1aa'Zq2bb", "Zq1's Zq2"} {
			if found := leak.FindAllString(New(secret).String(output(t, []string{"S=" + secret}, command...)), 3); found != nil {
				t.Errorf("%s: %q leaks as %q", command[0], secret, found)
			}
		}
	}
}

func TestRealToolsReformatJSON(t *testing.T) {
	t.Parallel()
	const secret = `{"type": "service_account", "on": true, "db": {"password": "Zq1'\"\u00e9\/Zq2"},
		"private_key": "-----BEGIN KEY-----\nZq3AAAA+/BBBB\nZq4CCCC==\n-----END KEY-----\n", "extra": ["Zq5abcdef"]}`
	for name, command := range map[string][]string{
		"jq":     {"jq", "-rn", `env.S | fromjson | ., tojson, @base64, @uri, (.. | strings | ., @sh, @uri, @base64)`},
		"Python": {"python3", "-c", `import json, os; d = json.loads(os.environ["S"]); print(d, json.dumps(d, indent=1), *d.values())`},
		"dash":   {"dash", "-xc", `echo "$S"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := New(secret).String(output(t, []string{"S=" + secret, "PYTHONUTF8=1"}, command...))
			if leak.MatchString(got) || name != "dash" && !strings.Contains(got, "service_account") {
				t.Errorf("got %s", got)
			}
		})
	}
}
