package caches

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCovers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		removal ci.CacheRemoval
		key     string
		want    bool
	}{
		"the key":                    {ci.CacheRemoval{Key: "go-1"}, "go-1", true},
		"a longer key":               {ci.CacheRemoval{Key: "go-1"}, "go-12", false},
		"a prefix":                   {ci.CacheRemoval{Key: "go-", Prefix: true}, "go-12", true},
		"each of several paths":      {ci.CacheRemoval{Key: "go-1"}, "@target-34a04005/go-1", true},
		"a prefix of several paths":  {ci.CacheRemoval{Key: "go", Prefix: true}, "@target-34a04005/go-1", true},
		"one of several paths":       {ci.CacheRemoval{Key: "@target-34a04005/go-1"}, "@target-34a04005/go-1", true},
		"another of several paths":   {ci.CacheRemoval{Key: "@target-34a04005/go-1"}, "@vendor-00000000/go-1", false},
		"a key with a slash":         {ci.CacheRemoval{Key: "go-1"}, "@scope/go-1", false},
		"its level":                  {ci.CacheRemoval{Key: "go-1", Trust: "member"}, "go-1", true},
		"another level":              {ci.CacheRemoval{Key: "go-1", Trust: "protected"}, "go-1", false},
		"a key that differs in case": {ci.CacheRemoval{Key: "Go-1"}, "go-1", false},
	} {
		if got := Covers(c.removal, c.key, "member"); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestParseObject(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", MaxKeyInName-1)
	for name, want := range map[string]Object{
		"p/t/a/cache/member-0a1b-go-1_2fx__ffee.tar.zst":                 {Key: "go-1/x", Trust: "member"},
		"protected-0a1b-go__ffee" + GenerationSuffix(1<<40) + ".tar.zst": {Key: "go", Trust: "protected", Generation: 1 << 40},
		"member-0a1b-" + long + "___ffee.tar.zst":                        {Key: long, Trust: "member", Truncated: true},
		"untrusted-actions.0a1b-2c3d-linux-go_2e1__ffee":                 {Key: "linux-go.1", Trust: "untrusted", Actions: true},
		"untrusted-actions.0a1b-2c3d-linux-go_2e1__ffee.used":            {},
		"p/t/a/cache/results/member-0a1b":                                {},
	} {
		got, ok := ParseObject(name)
		if got != want || ok != (want != Object{}) {
			t.Errorf("%s: got %+v, %t", name, got, ok)
		}
	}
}

func TestObjectsWithIncompleteKeysAreCovered(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		object Object
		key    string
		want   bool
	}{
		"an Actions key in upper case":  {Object{Key: "linux-go", Actions: true}, "Linux-Go", true},
		"a truncated key":               {Object{Key: "abc", Truncated: true}, "abcdef", true},
		"a truncated key with its path": {Object{Key: "@x-34a04005/abc", Truncated: true}, "abcdef", true},
		"another truncated key":         {Object{Key: "abc", Truncated: true}, "abxdef", false},
		"a complete key":                {Object{Key: "abc"}, "abcdef", false},
	} {
		if got := c.object.CoveredBy(ci.CacheRemoval{Key: c.key}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
