package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
)

// A token of the environment is for the server that the environment means: whoever names
// a context does not send it there.
func TestTokenOfAContext(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("SLIPWAY_TOKEN", "of the variable")
	t.Setenv("SLIPWAY_URL", "")
	file := ContextFile{Current: "a", Contexts: []NamedContext{
		{Name: "a", URL: "http://a:1", Token: "of a"}, {Name: "b", URL: "http://b:1", Token: "of b"}, {Name: "bare", URL: "http://c:1"},
	}}
	if err := SaveContexts(file); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"": "of the variable", "a": "of a", "b": "of b", "bare": "of the variable"} {
		env := New(nil, nil, nil)
		env.Context = name
		if e, err := env.Endpoint(); err != nil || e.Token != want {
			t.Errorf("--context %q: token %q, %v; want that %s", name, e.Token, err, want)
		}
	}
	if err := os.Truncate(ContextPath(), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadContexts(); err != nil {
		t.Errorf("an empty file: %v", err)
	}
}

// Ctrl-C ends a question, too.
func TestInterruptedQuestion(t *testing.T) {
	t.Parallel()
	in, out := io.Pipe()
	t.Cleanup(func() { _ = out.Close() })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	env := New(in, nil, nil)
	if _, err := env.ReadWorkflow(ctx, "-"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
