package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

func helpOutput(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	root := newRoot(cli.New(nil, &out, &out))
	root.SetArgs(args)
	err := root.Execute()
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestHelpFitsOneScreen(t *testing.T) {
	text := helpOutput(t, "--help")
	if strings.Count(text, "\n") > 22 || regexp.MustCompile(`.{81}`).MatchString(text) {
		t.Errorf("the help does not fit 80 by 24 characters with two prompts:\n%s", text)
	}
	rows := regexp.MustCompile(`(?m)^\w* {2,}(\w+)  `).FindAllStringSubmatch(text, -1)
	if len(rows) < 10 {
		t.Fatalf("found only %d commands in:\n%s", len(rows), text)
	}
	for _, row := range rows {
		if !strings.Contains(helpOutput(t, "help", row[1]), "Usage:\n  slipway "+row[1]) {
			t.Errorf("the help lists %s, which is no command", row[1])
		}
	}
}

func TestHelpAllListsEveryCommand(t *testing.T) {
	text := helpOutput(t, "help", "all")
	for _, cmd := range newRoot(cli.New(nil, nil, nil)).Commands() {
		if !cmd.Hidden && !strings.Contains(text, "\n  "+cmd.Name()+" ") {
			t.Errorf("%s is missing", cmd.Name())
		}
	}
	if !strings.Contains(text, "--tenant") {
		t.Error("the global flags are missing")
	}
}
