package asgdriver

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

// withMock runs a subtest on a fake clock.
func withMock(t *testing.T, name string, test func(*testing.T, *mock)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := &mock{t: t, results: map[string]string{}, failures: map[string]failure{}}
			cfg := aws.Config{
				Region: "eu-north-1", BaseEndpoint: new("http://127.0.0.1"), HTTPClient: m,
				Credentials: credentials.NewStaticCredentialsProvider("key", "secret", ""),
			}
			m.Driver = New(API{name: "builders", config: func(context.Context) (aws.Config, error) { return cfg, nil }})
			test(t, m)
		})
	})
}

func TestLifecycleStates(t *testing.T) {
	t.Parallel()
	staying := []string{"Pending", "Pending:Wait", "InService", "Quarantined", "ReplacingRootVolume"}
	leaving := []string{"Terminating", "Terminating:Wait", "Terminating:Retained", "Detaching", "EnteringStandby", "Standby"}
	absent := []string{"Terminated", "Detached", "Warmed:Running", "Warmed:Pending:Wait"}
	withMock(t, "only members that stay are stopped", func(t *testing.T, m *mock) {
		m.desired = len(staying)
		for _, state := range slices.Concat(absent, leaving, staying) {
			m.add(state, state, false)
		}
		got, err := m.List(t.Context())
		m.must(err)
		diff := cmp.Diff(scale.Listing{Machines: slices.Concat(staying, leaving), Leaving: leaving, Desired: m.desired}, got)
		if diff != "" {
			t.Error(diff)
		}
		for _, id := range slices.Concat(leaving, absent, []string{"i-foreign"}) {
			m.must(m.Stop(t.Context(), id))
		}
		m.expect()
	})
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	const launch = "Launching a new EC2 instance."
	type activity struct {
		second              time.Duration // after the resize
		status, description string
	}
	for name, c := range map[string]struct {
		activities []activity
		refused    bool
	}{
		"none yet":                {},
		"no capacity":             {[]activity{{3, "Failed", launch}}, true},
		"canceled":                {[]activity{{3, "Cancelled", launch}}, true},
		"before the resize":       {[]activity{{-5, "Failed", launch}}, false},
		"another zone works":      {[]activity{{4, "PreInService", launch}, {3, "Failed", launch}}, false},
		"quota reached":           {[]activity{{2, "PreInService", launch}, {3, "Failed", launch}}, true},
		"part of a batch":         {[]activity{{3, "Failed", launch}, {3, "Successful", launch}}, true},
		"protected from scale-in": {[]activity{{3, "Cancelled", "Could not scale to desired capacity"}}, false},
	} {
		withMock(t, name, func(t *testing.T, m *mock) {
			m.must(m.Resize(t.Context(), 1))
			time.Sleep(time.Minute)
			m.must(m.Resize(t.Context(), 2))
			m.desired = 2
			var members string
			for _, a := range c.activities {
				began := awsNow().Add(a.second * time.Second).Format(time.RFC3339)
				members += xml("member", xml("StartTime", began)+xml("StatusCode", a.status)+xml("Description", a.description)+xml("StatusMessage", "sold out"))
			}
			m.results["DescribeScalingActivities"] = xml("Activities", members)
			got, err := m.List(t.Context())
			m.must(err)
			if strings.Contains(got.Refusal, "sold out") != c.refused {
				t.Errorf("the refusal is %q", got.Refusal)
			}
		})
	}
}

func TestOnlyQuotasAndConfigurationLast(t *testing.T) {
	t.Parallel()
	for message, want := range map[string]bool{
		"There is no Spot capacity available that matches your request.":                                                false,
		"UnfulfillableCapacity - Unable to fulfill capacity due to your request configuration.":                         false,
		"InvalidFleetConfiguration - Your requested instance type is not supported in your requested Availability Zone": false,
		"Max spot instance count exceeded.":                                                                             true,
		"You have requested more vCPU capacity than your current vCPU limit of 32 allows":                               true,
		"The image id '[ami-1]' does not exist.":                                                                        true,
	} {
		if isLasting(message) != want {
			t.Errorf("%q: lasting is not %t", message, want)
		}
	}
}

func TestOnlyThrottlingIsUnavailable(t *testing.T) {
	t.Parallel()
	for f, want := range map[failure]ci.Kind{
		{400, "Throttling", "Rate exceeded"}:   ci.Unavailable,
		{503, "RequestLimitExceeded", ""}:      ci.Unavailable,
		{429, "Unknown", ""}:                   ci.Unavailable,
		{503, "ServiceUnavailable", ""}:        ci.Internal,
		{500, "ResourceContention", ""}:        ci.Internal,
		{0, "no answer", ""}:                   ci.Internal,
		{403, "AccessDenied", ""}:              ci.Forbidden,
		{400, "ScalingActivityInProgress", ""}: ci.Invalid,
	} {
		withMock(t, f.code, func(t *testing.T, m *mock) {
			m.desired = 2
			m.add("i-1", "InService", true)
			m.failures = map[string]failure{"DescribeScalingActivities": f, "SetDesiredCapacity": f, terminateAction: f}
			_, listErr := m.List(t.Context())
			for _, err := range []error{listErr, m.Resize(t.Context(), 3), m.Stop(t.Context(), "i-1")} {
				if err == nil || ci.KindOf(err) != want {
					t.Errorf("got %v of kind %v, want %v", err, ci.KindOf(err), want)
				}
			}
		})
	}
}

func TestLoweringStopsNoOtherInstance(t *testing.T) {
	t.Parallel()
	withMock(t, "existing and pending instances", func(t *testing.T, m *mock) {
		m.desired = 70
		for i := range 60 {
			m.add(fmt.Sprint("i-", i), "InService", false)
		}
		m.add("i-new", "Pending", false)
		m.must(m.Resize(t.Context(), 60))
		m.expect("protect 50", "protect 10", "resize 61")
	})
	withMock(t, "protection fails", func(t *testing.T, m *mock) {
		m.desired = 3
		m.add("i-1", "InService", true)
		m.add("i-2", "InService", false)
		m.failures["SetInstanceProtection"] = failure{403, "AccessDenied", ""}
		m.mustFail(m.Resize(t.Context(), 2), "SetInstanceProtection")
		m.mustFail(m.Stop(t.Context(), "i-1"), "SetInstanceProtection")
		m.expect("protect 1", "protect 1")
	})
}

func TestStopDecrementsOnce(t *testing.T) {
	t.Parallel()
	const request = "terminate i-1 true"
	for name, test := range map[string]func(m *mock, stop func() error){
		"the description lags": func(m *mock, stop func() error) {
			m.must(stop())
			m.must(stop())
			m.expect(request)
		},
		"the answer is lost": func(m *mock, stop func() error) {
			m.failures[terminateAction] = failure{}
			m.mustFail(stop(), "EOF")
			clear(m.failures)
			m.mustFail(stop(), "not confirmed")
			m.expect(request)
			time.Sleep(describeLag)
			m.must(stop())
			m.expect(request)
		},
		"throttled": func(m *mock, stop func() error) {
			m.failures[terminateAction] = failure{400, "Throttling", ""}
			m.mustFail(stop(), "Throttling")
			clear(m.failures)
			m.must(stop())
			m.expect(request, request)
		},
		"already gone": func(m *mock, stop func() error) {
			m.failures[terminateAction] = failure{400, "ValidationError", "Instance Id not found - No managed instance found for instance ID: i-1"}
			m.must(stop())
		},
		"the capacity is already lower": func(m *mock, stop func() error) {
			m.desired = 0
			m.must(stop())
			m.expect("terminate i-1 false")
		},
	} {
		withMock(t, name, func(t *testing.T, m *mock) {
			m.desired = 1
			m.add("i-1", "InService", true)
			test(m, func() error { return m.Stop(t.Context(), "i-1") })
		})
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	set := func(path string, value any) func(*mock) {
		return func(m *mock) { m.settings += xml(path, value) }
	}
	for remedy, change := range map[string]func(*mock){
		"check --asg":                          func(m *mock) { m.missing = true },
		"use another group":                    set("Status", "Delete in progress"),
		"use --min":                            set("MinSize", 1),
		"raise it to 5":                        set("MaxSize", 4),
		"set NewInstancesProtectedFromScaleIn": set("NewInstancesProtectedFromScaleIn", false),
		"remove WeightedCapacity":              set("MixedInstancesPolicy/LaunchTemplate/Overrides/member/WeightedCapacity", 2),
		"DesiredCapacityType":                  set("DesiredCapacityType", "vcpu"),
		"delete the warm pool":                 set("WarmPoolConfiguration/MinSize", 1),
		"suspend the process AZRebalance":      set("AvailabilityZones", xml("member", "a")+xml("member", "b")),
		"turn off CapacityRebalance":           set("CapacityRebalance", true),
		"set MaxInstanceLifetime":              set("MaxInstanceLifetime", 86400),
		"resume the process Launch":            set("SuspendedProcesses/member/ProcessName", "Launch"),
		"disable cpu":                          func(m *mock) { m.results["DescribePolicies"] = xml("ScalingPolicies/member/PolicyName", "cpu") },
		"delete night": func(m *mock) {
			m.results["DescribeScheduledActions"] = xml("ScheduledUpdateGroupActions/member/ScheduledActionName", "night")
		},
	} {
		withMock(t, remedy, func(t *testing.T, m *mock) {
			m.settings = xml("MaxSize", 5) + xml("NewInstancesProtectedFromScaleIn", true)
			m.add("i-1", "InService", false)
			_, err := m.api.Check(t.Context(), 5)
			m.must(err)
			change(m)
			_, err = m.api.Check(t.Context(), 5)
			m.mustFail(err, remedy)
			m.expect()
		})
	}
}
