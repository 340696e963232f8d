package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestCompare(t *testing.T) {
	t.Parallel()
	committed, err := parse(sizes{"large": 900, "small": 100}.format())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name    string
		current sizes
		ending  string
	}{
		{"less than a tenth", sizes{"large": 900, "small": 199}, "<nil>"},
		{"a tenth", sizes{"large": 900, "small": 200}, ":\n  small: from 100 to 200 kB"},
		{"a new package", sizes{"large": 901, "new": 300}, ":\n  new: from 0 to 300 kB\n  large: from 900 to 901 kB"},
	} {
		got := fmt.Sprint(compare(committed, c.current))
		if !strings.HasSuffix(got, c.ending) {
			t.Errorf("%s: got %s", c.name, got)
		}
	}
}
