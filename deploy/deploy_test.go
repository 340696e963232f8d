package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// onThisHost lets the script run without root, over files of a test.
const onThisHost = `
cd "$1"
program=$1/slipway unit=$1/unit packaged_unit=$1/packaged platform=$(here) token=T
id() { echo 0; }
get_program() { new=true; }
put_program() { :; }
systemctl() { :; }
systemd() { [ "$with" = systemd ]; }
shift 2
main "$@"
`

// The agent that the script starts is that of the folder which has joined.
func TestInstalledFolder(t *testing.T) {
	t.Parallel()
	script := strings.Replace(InstallScript, "\nmain \"$@\"\n", "\nwith=$2\n"+onThisHost, 1)
	for flags, want := range map[string]string{
		"": "/var/lib/slipway/agent", "--data /srv/ci --name a": "/srv/ci", "--name a --data=/srv/ci": "/srv/ci", "--data ci": "DIR/ci",
	} {
		dir := t.TempDir()
		want = strings.Replace(want, "DIR", dir, 1)
		install := func(with string, args ...string) string {
			t.Helper()
			out, err := exec.Command("sh", append([]string{"-c", script, "sh", dir, with}, args...)...).CombinedOutput()
			if err != nil {
				t.Fatalf("%q: %v: %s", flags, err, out)
			}
			return string(out)
		}
		join := append([]string{"http://ci:7070", "ci:7071"}, strings.Fields(flags)...)
		if out := install("nothing", join...); !strings.HasSuffix(out, "agent run --data "+want+"\n") {
			t.Errorf("%q without systemd: %s", flags, out)
		}
		install("systemd", join...)
		unit, err := os.ReadFile(filepath.Join(dir, "unit"))
		if err != nil || !strings.Contains(string(unit), "\n[Service]\nEnvironment=\"SLIPWAY_DATA_DIR="+want+"\"\n") {
			t.Errorf("%q: %v, the unit:\n%s", flags, err, unit)
		}
		if out := install("systemd", "--uninstall"); !strings.Contains(out, "; "+want+" stays") {
			t.Errorf("%q, --uninstall: %s", flags, out)
		}
	}
}

// An agent of the compose file that has joined joins anew when it cannot run any more: its
// certificate has ended while all was off.
func TestComposeAgentJoins(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Agent struct {
			Entrypoint, Command []string
		} `yaml:"x-agent"`
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"kit.json": "{}", "slipway": "#!/bin/sh\necho $1 $2; [ $3 != --check ]\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	args := append(file.Agent.Entrypoint[1:], strings.ReplaceAll(file.Agent.Command[0], "$$", "$"))
	cmd := exec.Command(file.Agent.Entrypoint[0], args...)
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "SLIPWAY_DATA_DIR="+dir)
	if out, err := cmd.Output(); err != nil || string(out) != "agent join\nagent run\n" {
		t.Errorf("%v: %s", err, out)
	}
}
