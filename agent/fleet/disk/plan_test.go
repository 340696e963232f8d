package disk

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

const gib = 1 << 30

var now = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

// disk makes one of 100 GiB of which so much is used.
func disk(used int64, places ...string) Usage {
	if places == nil {
		places = []string{"agent", "docker"}
	}
	return Usage{Path: "/data", Places: places, Used: used * gib, Free: (100 - used) * gib}
}

// item makes one that was last used some hours ago.
func item(kind Kind, name string, gibs int64, hours int, edit ...func(*Item)) Item {
	i := Item{Kind: kind, Name: name, ID: name, Place: "agent", Bytes: gibs * gib, Used: now.Add(-time.Duration(hours) * time.Hour)}
	for _, e := range edit {
		e(&i)
	}
	return i
}

func inUse(i *Item)    { i.InUse = true }
func foreign(i *Item)  { i.Foreign = true }
func onDocker(i *Item) { i.Place = "docker" }
func only(i *Item)     { i.Only = true }
func fresh(i *Item)    { i.Used = now.Add(-time.Minute) }

func list(items []Item) string {
	var out []string
	for _, i := range items {
		out = append(out, i.Name)
	}
	return strings.Join(out, " ")
}

func TestPlan(t *testing.T) {
	t.Parallel()
	mixed := []Item{
		item(Cache, "new", 4, 2), item(Image, "old", 4, 9), item(Mirror, "older", 4, 10), item(BuildCache, "built", 4, 1),
		item(Dangling, "loose", 4, 2), item(Leftover, "rest", 4, 0),
	}
	for name, c := range map[string]struct {
		disks []Usage
		items []Item
		marks Marks
		want  string
	}{
		"empty":                         {[]Usage{disk(10)}, nil, Marks{}, ""},
		"below start nothing goes":      {[]Usage{disk(74)}, mixed, Marks{}, ""},
		"leftovers first, to start - 5": {[]Usage{disk(75)}, mixed, Marks{}, "rest loose"},
		"then the build cache":          {[]Usage{disk(80)}, mixed, Marks{}, "rest loose built"},
		"then by last use, whatever it is": {
			[]Usage{disk(84)}, mixed, Marks{}, "rest loose built older",
		},
		"all there is, if need be":          {[]Usage{disk(99)}, mixed, Marks{}, "rest loose built older old new"},
		"never anything in use":             {[]Usage{disk(99)}, []Item{item(Cache, "a", 9, 9, inUse), item(Cache, "b", 1, 1)}, Marks{}, "b"},
		"never what is not ours":            {[]Usage{disk(99)}, []Item{item(Image, "a", 9, 9, foreign), item(Cache, "b", 1, 1)}, Marks{}, "b"},
		"not what was used just now":        {[]Usage{disk(84)}, []Item{item(Cache, "a", 9, 0, fresh), item(Cache, "b", 9, 2)}, Marks{}, "b"},
		"but at the hard mark":              {[]Usage{disk(85)}, []Item{item(Cache, "a", 9, 0, fresh), item(Cache, "b", 9, 2)}, Marks{}, "b a"},
		"not soon what may be nowhere else": {[]Usage{disk(84)}, []Item{item(Image, "a", 9, 6*24, only), item(Image, "b", 9, 8*24, only), item(Cache, "c", 1, 9)}, Marks{}, "b c"},
		"but at the hard mark, too":         {[]Usage{disk(92)}, []Item{item(Image, "a", 30, 6*24, only)}, Marks{}, "a"},
		"only from the disk in need": {
			[]Usage{disk(50, "agent"), disk(90, "docker")},
			[]Item{item(Cache, "a", 50, 9), item(Image, "b", 50, 1, onDocker)},
			Marks{},
			"b",
		},
		"other marks":      {[]Usage{disk(30)}, []Item{item(Cache, "a", 5, 9), item(Cache, "b", 5, 8)}, Marks{Start: 25, Hard: 40, Refuse: 50}, "a b"},
		"a cap on a kind":  {[]Usage{disk(10)}, []Item{item(Cache, "a", 5, 9), item(Cache, "b", 5, 8), item(Mirror, "m", 50, 99)}, Marks{Caps: map[Kind]int64{Cache: 6 * gib}}, "a"},
		"a cap in use":     {[]Usage{disk(10)}, []Item{item(Cache, "a", 5, 9, inUse), item(Cache, "b", 5, 0, fresh)}, Marks{Caps: map[Kind]int64{Cache: 6 * gib}}, "b"},
		"a cap counts too": {[]Usage{disk(76)}, []Item{item(Mirror, "m", 9, 99), item(Cache, "a", 9, 1)}, Marks{Caps: map[Kind]int64{Cache: gib}}, "a"},
		"inodes": {
			[]Usage{{Places: []string{"agent"}, Used: gib, Free: 99 * gib, Inodes: 80}},
			[]Item{item(Cache, "a", 1, 9), item(Cache, "b", 1, 8), item(Cache, "c", 1, 7), item(Cache, "d", 1, 6), item(Cache, "e", 1, 5)},
			Marks{},
			"a b",
		},
		"much is free on a large disk, whatever its percentage": {
			[]Usage{{Places: []string{"agent"}, Used: 870 * gib, Free: 130 * gib}},
			[]Item{item(Cache, "a", 9, 0, fresh), item(Cache, "b", 9, 2)},
			Marks{},
			"b",
		},
		"as long as steps are refused for want of bytes": {
			[]Usage{{Places: []string{"agent"}, Used: 59 * gib / 10, Free: 21 * gib / 10}}, []Item{item(Cache, "a", 9, 0, fresh)}, Marks{}, "a",
		},
		"as long as steps are refused at equal marks": {
			[]Usage{disk(89)}, []Item{item(Cache, "a", 9, 0, fresh)}, Marks{Start: 90, Hard: 90, Refuse: 90}, "a",
		},
		"little free on a small disk": {
			[]Usage{{Places: []string{"agent"}, Used: 5 * gib, Free: gib}},
			[]Item{item(Cache, "a", 1, 9), item(Cache, "b", 1, 8)},
			Marks{Start: 90, Hard: 95, Refuse: 97},
			"a",
		},
	} {
		marks, err := c.marks.withDefaults()
		if err != nil {
			t.Fatal(err)
		}
		if got := list(Plan(c.disks, c.items, marks, now)); got != c.want {
			t.Errorf("%s: %q goes, want %q", name, got, c.want)
		}
	}
}

func TestEverything(t *testing.T) {
	t.Parallel()
	items := []Item{item(Cache, "a", 1, 1), item(Image, "b", 1, 9), item(Cache, "c", 1, 9, inUse), item(Image, "d", 1, 99, foreign)}
	if got := list(Everything(items, nil)); got != "b a" {
		t.Errorf("all: %q", got)
	}
	if got := list(Everything(items, []Kind{Cache})); got != "a" {
		t.Errorf("caches: %q", got)
	}
}

func TestRefuse(t *testing.T) {
	t.Parallel()
	small := Usage{Path: "/s", Used: 10 << 20, Free: 54 << 20}
	for name, c := range map[string]struct {
		disk Usage
		was  bool
		want string
	}{
		"room":                       {disk(89), false, ""},
		"at the mark":                {disk(91), false, "the disk of /data is 91 % full (limit 90 %)"},
		"stays a little longer":      {disk(88), true, "the disk of /data is 88 % full (limit 90 %)"},
		"and then not":               {disk(87), true, ""},
		"a large disk has room":      {Usage{Path: "/l", Used: 950 * gib, Free: 60 * gib}, false, ""},
		"few bytes":                  {Usage{Path: "/f", Used: 17 * gib, Free: 19 * gib / 10}, false, "the disk of /f has 1.9 GiB free (limit 2.0 GiB)"},
		"few bytes, a little longer": {Usage{Path: "/f", Used: 17 * gib, Free: 21 * gib / 10}, true, "the disk of /f has 2.1 GiB free (limit 2.0 GiB)"},
		"a small disk":               {small, false, ""},
		"a small disk, full":         {Usage{Path: "/s", Used: 54 << 20, Free: 10 << 20}, false, "the disk of /s has 10.0 MiB free (limit 16.0 MiB)"},
		"inodes":                     {Usage{Path: "/i", Free: 99 * gib, Inodes: 92}, false, "the disk of /i has 92 % of its inodes in use (limit 90 %)"},
	} {
		m, err := Marks{}.withDefaults()
		if err != nil {
			t.Fatal(err)
		}
		if got := Refuse([]Usage{c.disk}, m, c.was); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestMarksRefused(t *testing.T) {
	t.Parallel()
	for _, m := range []Marks{{Start: 3}, {Start: 80, Hard: 70}, {Refuse: 101}, {Hard: 95}, {MinFree: -1}, {Caps: map[Kind]int64{Cache: -1}}} {
		if _, err := m.withDefaults(); err == nil {
			t.Errorf("%+v was taken", m)
		}
	}
}
