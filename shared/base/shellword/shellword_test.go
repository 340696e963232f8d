package shellword

import (
	"os/exec"
	"testing"
)

func TestShellReadsOneUnchangedWord(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"empty":      "",
		"quotes":     `'it''s' "a" \'`,
		"expansions": "~ * $HOME $(echo a) `echo b`",
		"separators": "a;b\n#c\t|d",
	} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+Quote(text)+" end").Output()
		if err != nil || string(out) != "["+text+"][end]" {
			t.Errorf("%s: the shell read %q, %v", name, out, err)
		}
	}
}
