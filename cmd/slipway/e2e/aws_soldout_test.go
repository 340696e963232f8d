//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// soldOutZone is a proxy for moto, which always has capacity. While it has a failure, it holds the desired
// capacity back, and reports a failed launch.
type soldOutZone struct {
	mu      sync.Mutex
	failure string
	desired []string // each value that was set
	reports int
}

var desiredCapacity = regexp.MustCompile(`<DesiredCapacity>\d+`)

const failedLaunch = `<DescribeScalingActivitiesResponse><DescribeScalingActivitiesResult><Activities><member>
<Description>Launching a new EC2 instance.</Description><StartTime>%s</StartTime><StatusCode>Failed</StatusCode><StatusMessage>%s</StatusMessage>
</member></Activities></DescribeScalingActivitiesResult></DescribeScalingActivitiesResponse>`

func (z *soldOutZone) before(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "/autoscaling/") {
			next.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body) // moto rejects an incomplete request
		r.Body = io.NopCloser(bytes.NewReader(body))
		form, _ := url.ParseQuery(string(body))
		action := form.Get("Action")
		z.mu.Lock()
		defer z.mu.Unlock()
		switch {
		case z.failure != "" && action == "SetDesiredCapacity":
			z.desired = append(z.desired, form.Get("DesiredCapacity"))
			fmt.Fprint(w, "<SetDesiredCapacityResponse/>")
		case len(z.desired) > 0 && action == "DescribeScalingActivities":
			z.reports++
			fmt.Fprintf(w, failedLaunch, time.Now().UTC().Format(time.RFC3339), z.failure)
		case len(z.desired) > 0 && action == "DescribeAutoScalingGroups":
			answer := httptest.NewRecorder()
			next.ServeHTTP(answer, r)
			fmt.Fprint(w, desiredCapacity.ReplaceAllString(answer.Body.String(), "<DesiredCapacity>"+z.desired[len(z.desired)-1]))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (z *soldOutZone) fail(message string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.failure = message
	z.desired = nil
}

func (z *soldOutZone) seen() (desired []string, reports int) {
	z.mu.Lock()
	defer z.mu.Unlock()
	return slices.Clone(z.desired), z.reports
}

// TestE2ESoldOutZone keeps a request that another zone fills later, and withdraws one that exceeds a quota.
func TestE2ESoldOutZone(t *testing.T) {
	t.Parallel()
	a := startASG(t)
	f := a.f
	a.group("UpdateAutoScalingGroup&NewInstancesProtectedFromScaleIn=true")
	f.must("pool", "scale", "burst", "--asg", "builders", "--aws-region", asgRegion, "--aws-role", scalerRole,
		"--max", "2", "--slots", "1", "--queue", "burst", "--idle", "2s")
	a.zone.fail("We currently do not have sufficient c6i.2xlarge capacity in the Availability Zone you requested (eu-west-1a).")
	run := f.submit(burst(2, "true"))
	a.await("do not have sufficient")
	f.eventually("the scaler has seen the failure repeatedly", func() bool {
		desired, reports := a.zone.seen()
		if slices.Contains(desired, "0") {
			t.Fatalf("the request was withdrawn: the desired capacity was %v", desired)
		}
		return reports >= 5 && desired[len(desired)-1] == "2"
	})
	a.group("SetDesiredCapacity&DesiredCapacity=2")
	a.zone.fail("")
	a.awaitZero(run.ID)
	hostsUsed(t, f.wait(run.ID))
	shown := f.must("pool", "show", "burst").stdout
	if strings.Contains(shown, "problem:") {
		t.Errorf("the problem remains:\n%s", shown)
	}

	a.zone.fail("Max spot instance count exceeded.")
	f.submit(burst(1, "true"))
	a.await("count exceeded")
	f.eventually("the request is withdrawn", func() bool {
		desired, _ := a.zone.seen()
		return slices.Contains(desired, "0")
	})
}
