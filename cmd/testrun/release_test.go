package main

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func readProjectFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestReleasePartsRunEveryCheckOnce(t *testing.T) {
	shards := map[string][]shard{}
	rows := regexp.MustCompile(`(?m)^[a-z]\S* +\S+ +(.*)`).FindAllStringSubmatch(readProjectFile(t, ".ci/lib/release-parts"), -1)
	for _, row := range rows {
		goals, part, _ := strings.Cut(row[1], " SHARD=")
		var s shard
		if err := s.parse(cmp.Or(part, "1/1")); err != nil {
			t.Fatal(err)
		}
		goals, engine, _ := strings.Cut(goals, " ENGINE=")
		for goal := range strings.FieldsSeq(goals) {
			goal = strings.TrimSpace(goal + " " + engine)
			shards[goal] = slices.Compact(append(shards[goal], s))
		}
	}
	wanted := []string{"race", "fuzz", "e2e 20.10", "integration 20.10"}
	for _, s := range suites {
		wanted = append(wanted, s.name)
	}
	for _, target := range targets {
		wanted = append(wanted, target.name)
	}
	includedIn := map[string]string{
		"unit": "test", "core": "e2e", "core-docker20": "e2e 20.10", "ui-test-pages": "ui-test", "ui-test-services": "ui-test",
	}
	var jobs []*job
	for _, letter := range "abcdefghijklmnopqrstuvw" {
		jobs = append(jobs, &job{check: string(letter)})
	}
	for _, name := range wanted {
		var ran []*job
		for _, s := range shards[cmp.Or(includedIn[name], name)] {
			ran = append(ran, s.of(jobs)...)
		}
		slices.SortFunc(ran, func(a, b *job) int { return cmp.Compare(a.check, b.check) })
		if !slices.Equal(ran, jobs) {
			t.Errorf("the parts of %s would run %q of %q", name, names(ran), names(jobs))
		}
	}
}

func TestReleaseCheckResumes(t *testing.T) {
	testkit.Integration(t)
	files := map[string]string{
		".ci/run":               "#!/bin/sh\n",
		".ci/lib/release-parts": "a - a\nb-1 - b SHARD=1/2\nb-2 - b SHARD=2/2\nc prepare c\n",
		".gitignore":            "bin\n",
		"Makefile":              "a b c prepare:\n\t@echo $@$(SHARD)$(RUN) >>bin/ran; test $@ != \"$$FAIL\" && $${DURING:-true}\n",
	}
	for _, name := range []string{".ci/release-check", ".ci/lib/sections", ".ci/lib/shard"} {
		files[name] = readProjectFile(t, name)
	}
	root := writeModule(t, files)
	for _, c := range []struct {
		name, prefix, ran, output string
		fails                     bool
	}{
		{name: "plan", prefix: "git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a; PLAN=1", output: "remaining: a b-1 b-2 c\n"},
		{name: "shard, never narrowed", prefix: "SHARD=1/2 RUN=x", ran: "a b2/2", output: "remaining: b-1 c\n"},
		{name: "failed set-up", prefix: "FAIL=prepare", ran: "b1/2 prepare", output: "remaining: c\n", fails: true},
		{name: "resumed", ran: "prepare c", output: "remaining: nothing"},
		{name: "a later failure counts", prefix: "PARTS=b FAIL=b", ran: "b1/2 b2/2", output: "remaining: b-1 b-2\n", fails: true},
		{name: "edited meanwhile", prefix: "DURING='touch new'", ran: "b1/2", output: "not recorded", fails: true},
		{name: "another tree", prefix: "PLAN=1", output: "remaining: a b-1 b-2 c\n"},
		{name: "unknown part", prefix: "PARTS='a z'", output: "unknown part 'z'", fails: true},
		{name: "invalid shard", prefix: "SHARD=3/2", output: "invalid shard", fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", "rm -f bin/ran; "+c.prefix+" .ci/release-check")
			cmd.Dir = root
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Join(root, "bin")}
			out, err := cmd.CombinedOutput()
			list, _ := os.ReadFile(filepath.Join(root, "bin/ran")) // absent if nothing ran
			ran := strings.Join(strings.Fields(string(list)), " ")
			if (err != nil) != c.fails || ran != c.ran || !strings.Contains(string(out), c.output) {
				t.Errorf("ran %q with the error %v; want %q and %q\n%s", ran, err, c.ran, c.output, out)
			}
		})
	}
}
