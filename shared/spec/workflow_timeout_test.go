package spec

import (
	"testing"
	"time"
)

func TestTimeoutOfAStep(t *testing.T) {
	t.Parallel()
	const script = "steps: [{ image: 'a:1', run: make }]"
	for name, c := range map[string]struct {
		workflow string
		want     time.Duration
	}{
		"a script":           {script, 6 * time.Hour},
		"a build":            {"steps: [{ build: . }]", 6 * time.Hour},
		"finally":            {script + "\nfinally: [{ image: 'a:1', run: make }]", 6 * time.Hour},
		"in a shorter run":   {"timeout: 1h\n" + script, 6 * time.Hour},
		"in a longer run":    {"timeout: 2d\n" + script, 48 * time.Hour},
		"from defaults":      {"timeout: 2d\ndefaults: { timeout: 1h }\n" + script, time.Hour},
		"longer":             {"steps: [{ image: 'a:1', run: make, timeout: 12h }]", 12 * time.Hour},
		"turned off":         {"steps: [{ image: 'a:1', run: make, timeout: 0 }]", 0},
		"an approval":        {"steps: [{ block: true }]", 0},
		"a child run":        {"steps: [{ trigger: other }]", 0},
		"a deployment":       {"steps: [{ deploy: prod }]", 0},
		"a limited approval": {"steps: [{ block: true, timeout: 3d }]", 72 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, problems := Parse([]byte(c.workflow), Options{})
			if len(problems) > 0 {
				t.Fatal(problems)
			}
			step := w.Steps[len(w.Steps)-1]
			got := step.Timeout
			if step.Block != nil {
				got = step.Block.Timeout
			}
			if got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
