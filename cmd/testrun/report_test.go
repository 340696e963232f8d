package main

import (
	"strings"
	"testing"
)

func TestKeyMessagesKeepTheCauseBeforeServerLogs(t *testing.T) {
	output := "a_test.go:1: the cause\n" + strings.Repeat("a_test.go:2: --- log of a host\n", 30) + "--- FAIL: TestA\n"
	got := keyMessages(output)
	if len(got) != 12 || got[0] != "a_test.go:1: the cause" || got[11] != "--- FAIL: TestA" {
		t.Errorf("got %q", got)
	}
}
