package cli

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"
	"unicode"
)

// isWebURL reports whether a browser may receive an address. An opener runs the handler of any other
// scheme, opens a path as a file, and takes a leading dash for an option.
func isWebURL(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" &&
		!strings.ContainsFunc(address, func(r rune) bool { return r == ' ' || r == '"' || !unicode.IsPrint(r) })
}

// openers returns the commands that may open a URL, in the order in which to try them.
func openers(goos string, getenv func(string) string) (commands [][]string) {
	if browser := getenv("BROWSER"); browser != "" {
		commands = append(commands, []string{browser})
		if words := strings.Fields(browser); len(words) > 1 { // a path with spaces, or a command with options
			commands = append(commands, words)
		}
	}
	switch {
	case goos == "windows":
		commands = append(commands, []string{"rundll32", "url.dll,FileProtocolHandler"})
	case goos == "darwin":
		if getenv("SSH_CONNECTION") == "" {
			commands = append(commands, []string{"open"})
		}
	case getenv("WSL_DISTRO_NAME") != "":
		commands = append(commands, []string{"wslview"}, []string{"xdg-open"})
	case getenv("DISPLAY") != "" || getenv("WAYLAND_DISPLAY") != "": // without a display, xdg-open may succeed and show nothing
		commands = append(commands, []string{"xdg-open"})
	}
	return commands
}

// OpenBrowser opens an http or https URL on the desktop, and reports whether that worked.
func OpenBrowser(ctx context.Context, address string) bool {
	if !isWebURL(address) {
		return false
	}
	for _, opener := range openers(runtime.GOOS, os.Getenv) {
		// Some openers are the browser itself and do not exit, so none is killed or awaited for long.
		cmd := exec.CommandContext(context.WithoutCancel(ctx), opener[0], append(opener[1:], address)...)
		brief, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := orDone(brief, cmd.Run)
		running := brief.Err() != nil
		cancel()
		if err == nil || running {
			return true
		}
	}
	return false
}

// Open prints a URL as a command's result. Unless printOnly is set, it also opens it if there is a browser.
func (env *Env) Open(ctx context.Context, address string, printOnly bool) error {
	if !isWebURL(address) {
		return Usagef("cannot open %q: it is not an http or https URL", address)
	}
	if !printOnly && !OpenBrowser(ctx, address) && !env.Quiet {
		fmt.Fprintln(env.Err, "cannot open a browser; set BROWSER, or open the address yourself")
	}
	return env.PrintValue(map[string]string{"url": address}, address, env.Line("%s", address))
}
