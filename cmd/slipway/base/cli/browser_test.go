package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"connectrpc.com/connect"
)

func TestOnlyWebURLsAreOpened(t *testing.T) {
	t.Setenv("BROWSER", "true")
	for address, want := range map[string]bool{
		"https://ci.example.com/runs/1?a=b&c=d": true, "http://web.dev.localhost:7080": true,
		"file:///etc/passwd": false, "javascript:alert(1)": false, "tcp://db.example.com:5432": false, "--help": false, "/tmp/page": false,
		"http://": false, "": false, "http://example.com/ --option": false,
		"http://example.com/\x1b[2J": false, "http://example.com/\u202e": false,
	} {
		var out strings.Builder
		env := &Env{Out: &out, Err: io.Discard, Output: "table"}
		err := env.Open(t.Context(), address, true)
		if opened := OpenBrowser(t.Context(), address); opened != want || (err == nil) != want || (out.String() == address+"\n") != want {
			t.Errorf("%q: opened %t, printed %q, %v", address, opened, out.String(), err)
		}
	}
}

func TestOpeners(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ goos, variable, value, want string }{
		{"linux", "", "", "[]"},
		{"linux", "DISPLAY", ":0", "[[xdg-open]]"},
		{"linux", "WAYLAND_DISPLAY", "wayland-0", "[[xdg-open]]"},
		{"linux", "WSL_DISTRO_NAME", "Debian", "[[wslview] [xdg-open]]"},
		{"linux", "BROWSER", "firefox", "[[firefox]]"},
		{"darwin", "", "", "[[open]]"},
		{"darwin", "SSH_CONNECTION", "192.0.2.1 1 192.0.2.2 22", "[]"},
	} {
		got := openers(tt.goos, func(name string) string { return map[string]string{tt.variable: tt.value}[name] })
		if fmt.Sprint(got) != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

// A stream returns the errors of the connect package, and a unary call our own.
func TestStreamErrorsHaveTheExitCodesOfCalls(t *testing.T) {
	t.Parallel()
	for code, want := range map[connect.Code]int{
		connect.CodeNotFound: ExitNotFound, connect.CodePermissionDenied: ExitAuth, connect.CodeUnavailable: ExitUnavailable,
	} {
		if got := KindCode(fmt.Errorf("logs: %w", connect.NewError(code, io.ErrClosedPipe))); got != want {
			t.Errorf("%s: exit code %d, want %d", code, got, want)
		}
	}
}
