package cli

import (
	"context"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/ci"
)

// ReadTextFlag returns the trimmed text of the file that a flag names, such as a token or
// a PEM key. The path "-" is standard input, and the empty path gives the empty text.
func (env *Env) ReadTextFlag(ctx context.Context, flag, path, prompt string) (string, error) {
	var data []byte
	var err error
	switch path {
	case "":
		return "", nil
	case "-":
		if data, err = env.ReadSecret(ctx, prompt); err != nil {
			return "", err
		}
	default:
		f, err := os.Open(path)
		if err == nil {
			data, err = io.ReadAll(io.LimitReader(f, ci.MaxSecretSize+1))
			_ = f.Close() // it was only read
		}
		if err != nil {
			return "", Usagef("cannot read %s: %v", flag, err)
		}
	}
	text := strings.TrimSpace(string(data))
	if text == "" || len(data) > ci.MaxSecretSize || !utf8.ValidString(text) {
		return "", Usagef("%s must hold text of at most %d KiB", flag, ci.MaxSecretSize>>10)
	}
	return text, nil
}
