package cli

import "testing"

func TestPairs(t *testing.T) {
	t.Parallel()
	got, err := Pairs("--param", []string{"a=1", "b=x=y", "c="})
	if err != nil || got["a"] != "1" || got["b"] != "x=y" || got["c"] != "" || len(got) != 3 {
		t.Errorf("pairs = %v, %v", got, err)
	}
	for _, bad := range [][]string{{"a"}, {"=1"}, {"a=1", "a=2"}} {
		if _, err := Pairs("--param", bad); err == nil {
			t.Errorf("pairs(%v) is accepted", bad)
		}
	}
}
