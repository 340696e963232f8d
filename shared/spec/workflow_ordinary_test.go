package spec

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func ordinaryFile(top, step string) []byte {
	return fmt.Appendf(nil, "x-lists: [&ab [a, b], &abc [*ab, c], &codes [1, 2], &none [], &vars [A=1]]\n%s\n"+
		"steps: [{ id: s, image: 'i:1', timeout: 1m, run: x, %s }]", top, step)
}

// Each spelling is stored exactly as the one that older coordinators and agents know.
func TestOrdinarySpellings(t *testing.T) {
	for _, c := range []struct{ top, step, wantTop, wantStep string }{
		{top: "on: { schedule: '@midnight' }", wantTop: "on: { schedule: '@daily' }"},
		{top: "on: { schedule: '0 3 * * FRI-SUN' }", wantTop: "on: { schedule: '0 3 * * 5,6,0' }"},
		{top: "on: { push: { branches: [*abc, d] } }", wantTop: "on: { push: { branches: [a, b, c, d] } }"},
		{top: "checkout: { submodules: recursive }", wantTop: "checkout: { submodules: true }"},
		{top: "env: [*vars, B=2]", wantTop: "env: { A: 1, B: 2 }"},
		{step: "queue_timeout: 1 week", wantStep: "queue_timeout: 7d"},
		{step: "cancel: { signal: 15 }", wantStep: "cancel: { signal: SIGTERM }"},
		{step: "cancel: { signal: '2' }", wantStep: "cancel: { signal: int }"},
		{step: "soft_fail: { exit_codes: [*codes, 3] }", wantStep: "soft_fail: { exit_codes: [1, 2, 3] }"},
		{step: "secrets: [*ab, c]", wantStep: "secrets: [a, b, c]"},
		{step: "artifacts: [*ab, c]", wantStep: "artifacts: [a, b, c]"},
		{step: "matrix: { v: [*ab, c] }", wantStep: "matrix: { v: [a, b, c] }"},
	} {
		got, problems := Parse(ordinaryFile(c.top, c.step), Options{})
		want, _ := Parse(ordinaryFile(c.wantTop, c.wantStep), Options{})
		if got == nil || want == nil || len(problems) > 0 {
			t.Errorf("%s%s: %+v", c.top, c.step, problems)
		} else if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s%s: %s", c.top, c.step, diff)
		}
	}
}

func TestMessagesForOrdinaryMistakes(t *testing.T) {
	for step, want := range map[string]string{
		"resources: { memory: 512 }":                               "memory is only 512 bytes",
		"resources: { disk: 20 }":                                  "disk is only 20 bytes",
		"retry: { on: oom, resources: { memory: 4096 } }":          "memory is only 4096 bytes",
		"services: { image: 'db:1', resources: { memory: 512 } }":  "give it a unit",
		"resources: { memory: 536870912, disk: 0 }":                "",
		"cancel: { signal: 11 }":                                   "unknown signal 11",
		"queue_timeout: 1 month":                                   "in days or weeks",
		"artifacts: [*none]":                                       "not a list",
		"matrix: { v: [[a, b], [c, d]] }":                          "not a list",
		"checkout: { submodules: all }":                            "true, false or recursive",
		"env: { T: '${{ secrets.T }}' }":                           "secrets: [NAME]",
		"env: { a.b: c }":                                          "cannot be called a.b",
		"services: { image: 'db:1', env: { node.store-type: c } }": "",
		"services: { image: 'db:1', env: { 'a=b': c } }":           "cannot be called a=b",
	} {
		_, problems := Parse(ordinaryFile("", step), Options{})
		if got := fmt.Sprintf("%+v", problems); (want == "") != (len(problems) == 0) || !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", step, got, want)
		}
	}
}

func TestDurationsInWords(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"2w": 14 * day, "1.5 Weeks": 252 * time.Hour, "1w2d3h": 9*day + 3*time.Hour, "3 wks and 2 days": 23 * day,
		"1 hour, 30 minutes": 90 * time.Minute, "1 day, 1 hour, and 1 second": 25*time.Hour + time.Second, "500 milliseconds": time.Second / 2,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("%q is %s, want %s: %v", text, got, want, err)
		}
	}
	for _, text := range []string{"w", "1d1w", "1w-1d", "1w1w", "1,5h", "1h,", "1 hour and", "1 month", "99999w", "14000w99999d"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q is %s", text, got)
		}
	}
}
