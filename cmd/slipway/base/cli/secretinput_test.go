package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestReadSecret(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"token": "token", "token\n": "token", "token\r\n": "token", " token \n": " token ",
		"line 1\nline 2\n": "line 1\nline 2\n", "\xff\x01\n": "\xff\x01\n",
		"": "", "\n": "", strings.Repeat("x", ci.MaxSecretSize+1): "",
	} {
		got, err := New(strings.NewReader(in), io.Discard, io.Discard).ReadSecret(t.Context(), "Value")
		if string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%.20q: got %.20q, %v; want %q", in, got, err, want)
		}
	}
}
