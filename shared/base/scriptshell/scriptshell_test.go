package scriptshell

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// image stands for a container's image: a PATH with some shells.
type image struct {
	dir string
}

// newImage returns an image whose sh is the machine's program of that name.
func newImage(t *testing.T, sh string, hasBash bool) image {
	img := image{t.TempDir()}
	links := map[string]string{"sh": sh, "cat": "cat", "yes": "yes", "head": "head", "env": "env", "busybox": "busybox"}
	if hasBash {
		links["bash"] = "bash"
	}
	for name, program := range links {
		err := os.Symlink(needs.Program(t, program), filepath.Join(img.dir, name))
		if err != nil {
			t.Fatal(err)
		}
	}
	return img
}

// run executes a command with the image in the place of /bin.
func (img image) run(t *testing.T, command []string) (output string, code int) {
	t.Helper()
	args := make([]string, len(command))
	for i, arg := range command {
		args[i] = strings.ReplaceAll(arg, "/bin/", img.dir+"/")
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(img.dir, "env"), args...)
	cmd.Env = []string{"PATH=" + img.dir}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out)), cmd.ProcessState.ExitCode()
}

func (img image) runScript(t *testing.T, shell, script string) (output string, code int) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "script")
	err := os.WriteFile(file, []byte(script), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	command := Command(Interpreter(strings.Fields(shell), script), strings.Contains(script, "|"))
	return img.run(t, append(command, file))
}

func TestScriptsInImages(t *testing.T) {
	t.Parallel()
	debian := newImage(t, "dash", true)
	alpine := newImage(t, "busybox", false)
	const (
		pipe  = "(exit 3) | cat; echo continued"
		plain = "(exit 3); echo continued"
		which = `echo "${BASH_VERSION:+ba}sh"`
	)
	for name, c := range map[string]struct {
		image         image
		shell, script string
		output        string
		code          int
	}{
		"bash by default":         {debian, "", "echo {a,b}", "a b", 0},
		"sh without bash":         {alpine, "", which, "sh", 0},
		"failure in bash":         {debian, "", plain, "", 3},
		"failure in sh":           {alpine, "", plain, "", 3},
		"failure in $( )":         {debian, "", "x=$(" + plain + "); echo $x", "", 3},
		"pipe in bash":            {debian, "", pipe, "", 3},
		"pipe in sh":              {alpine, "", pipe, "", 3},
		"reader that exits":       {debian, "", "yes | head -n1", "y", 141},
		"only bash":               {debian, "bash", pipe, "", 3},
		"only sh":                 {alpine, "sh", pipe, "", 3},
		"sh beside bash":          {debian, "sh", which + "; " + plain, "sh", 3},
		"through env":             {alpine, "env sh", pipe, "", 3},
		"through busybox":         {debian, "busybox sh", pipe, "", 3},
		"other options of bash":   {debian, "bash --norc -u", "echo $-; " + pipe, "ehuB", 3},
		"other options of sh":     {alpine, "sh -f", "echo /*; " + pipe, "/*", 3},
		"-c without code":         {debian, "bash -c", pipe, "", 3},
		"-c among other options":  {debian, "bash -uec", plain, "", 3},
		"-e as written":           {debian, "sh -e", pipe, "continued", 0},
		"+e as written":           {debian, "bash +e", plain, "continued", 0},
		"pipefail turned off":     {debian, "bash +o pipefail", pipe + "; " + plain, "continued", 3},
		"#! of bash":              {debian, "sh", "#!/bin/bash\n" + which + "; " + pipe, "bash", 3},
		"#! of sh":                {debian, "", "#!/bin/sh\n" + which + "; " + plain, "sh", 3},
		"#! of another language":  {debian, "", "#!/bin/env cat\ntext", "#!/bin/env cat\ntext", 0},
		"#! of the same shell":    {debian, "bash -f", "#!/bin/env bash\necho /*", "/*", 0},
		"#! with its own options": {debian, "bash -u", "#!/bin/bash -f\necho /* $unset", "/*", 0},
		"no arguments":            {debian, "", `echo $# "${0##*/}"`, "0 script", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, code := c.image.runScript(t, c.shell, c.script)
			if output != c.output || code != c.code {
				t.Errorf("got %q and exit code %d, want %q and %d", output, code, c.output, c.code)
			}
		})
	}
}

func TestShellWithoutPipefailRefusesAPipe(t *testing.T) {
	t.Parallel()
	slim := newImage(t, "dash", false)
	_, code := slim.run(t, []string{"sh", "-c", "set -o pipefail"})
	hasPipefail := code == 0 // as in Debian 13, where the pipe itself must fail
	for script, fails := range map[string]bool{
		"echo ran; false | cat": true,
		"echo ran":              false,
	} {
		for _, shell := range []string{"", "sh"} {
			output, code := slim.runScript(t, shell, script)
			wasRefused := code != 0 && strings.Contains(output, "has no pipefail") && !strings.Contains(output, "ran")
			refused := fails && !hasPipefail
			if wasRefused != refused || (code != 0) != fails || (!refused && output != "ran") {
				t.Errorf("%q in the shell %q: got %q and exit code %d", script, shell, output, code)
			}
		}
	}
}

func TestLines(t *testing.T) {
	t.Parallel()
	debian := newImage(t, "dash", true)
	const line = "echo {a,b}; (exit 3) | cat; exit 4"
	for name, c := range map[string]struct {
		command []string
		code    int
		plain   []string
	}{
		"a command": {ForLine(line, true), 3, []string{"bash", "-eo", "pipefail", "-O", "inherit_errexit", "-c", line}},
		"a probe":   {ForProbe(line), 4, []string{"bash", "-e", "-c", line}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, code := debian.run(t, c.command)
			if output != "a b" || code != c.code {
				t.Errorf("got %q and exit code %d", output, code)
			}
			got, _ := Line(c.command)
			if got != line || !slices.Equal(Plain(c.command), c.plain) {
				t.Errorf("it reads as %q, or %q", got, Plain(c.command))
			}
		})
	}
}

func TestShellWithItsOwnScriptIsUsedAsWritten(t *testing.T) {
	t.Parallel()
	for _, shell := range [][]string{{"sh", "wrapper.sh"}, {"bash", "-c", `. env.sh; . "$0"`}, {"bash", "--"}, {"python3", "-c"}} {
		got := Command(shell, true)
		if !slices.Equal(got, shell) {
			t.Errorf("%q became %q", shell, got)
		}
	}
}
