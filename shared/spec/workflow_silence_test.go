package spec

import (
	"slices"
	"strings"
	"testing"
)

func TestCommentsSilenceWarnings(t *testing.T) {
	t.Parallel()
	const workflow = `<top>
timeout: 1m
steps:<steps>
<above>
- id: a<item>
  image: a:latest<line>
  run: make
- id: b
  image: b:latest
  run: make
`
	const comment = " # slipway-ignore: tiny_limit, latest_tag because of a test"
	for name, c := range map[string]struct {
		place, comment string
		lines          []int
	}{
		"at the top":      {"<top>", comment, nil},
		"on a key":        {"<steps>", comment, nil},
		"above an item":   {"<above>", comment, []int{9}},
		"on an item":      {"<item>", comment, []int{9}},
		"on the line":     {"<line>", comment, []int{9}},
		"of another code": {"<top>", "# slipway-ignore: latest", []int{6, 9}},
	} {
		t.Run(name, func(t *testing.T) {
			text := strings.Replace(workflow, c.place, c.comment, 1)
			text = strings.NewReplacer("<top>", "", "<steps>", "", "<above>", "", "<item>", "", "<line>", "").Replace(text)
			_, problems := Parse([]byte(text), Options{})
			var lines []int
			for _, p := range problems {
				lines = append(lines, p.Line)
			}
			if !slices.Equal(lines, c.lines) {
				t.Errorf("want warnings at %v, got %v", c.lines, problems)
			}
		})
	}
}

func TestCommentsSilenceNoErrors(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte("# slipway-ignore: unknown_key\nsteps: [{ run: make, image: 'a:1', nonsense: 1 }]"), Options{})
	if w != nil || len(problems.Errors()) != 1 {
		t.Errorf("got %v", problems)
	}
}
