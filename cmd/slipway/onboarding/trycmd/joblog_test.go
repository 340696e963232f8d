package trycmd

import (
	"strings"
	"testing"
)

func TestJobLogIsPlainText(t *testing.T) {
	t.Parallel()
	const checkout = "::step::Check out,::group::Fetching,[command]/usr/bin/git fetch,fetched,::endgroup::,"
	for name, c := range map[string]struct{ log, streamed, failure string }{
		"groups":                  {"::group::Install,fetching,::endgroup::,done", "Install,fetching,done", "Install,fetching,done"},
		"a passed checkout":       {checkout + "::endstep::passed in 1s", "--- Check out,Fetching", ""},
		"output after a checkout": {checkout + "[command]/usr/bin/git log,tested,::endstep::passed in 1s", "--- Check out,Fetching,tested", ""},
		"a failed checkout": {
			checkout + "::endstep::failed in 1s", "--- Check out,Fetching,/usr/bin/git fetch,fetched", "--- Check out,Fetching,/usr/bin/git fetch,fetched",
		},
		"a failure between passed steps": {
			"::step::A,a,::endstep::passed in 1s,::step::B,b,::endstep::failed in 1s,::step::C,::endstep::skipped", "--- A,a,--- B,b,--- C", "--- B,b",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log jobLog
			var streamed []string
			for line := range strings.SplitSeq(c.log, ",") {
				streamed = append(streamed, log.add(line)...)
			}
			streamed = append(streamed, log.endStep(false)...)
			got, failure := strings.Join(streamed, ","), strings.Join(log.failed.lines, ",")
			if got != c.streamed || failure != c.failure {
				t.Errorf("streamed %q, and has the failure %q", got, failure)
			}
		})
	}
}
