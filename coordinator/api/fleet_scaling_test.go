package api

import (
	"math"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func secretGroup(t *testing.T) scale.Spec {
	t.Helper()
	spec, err := mergeScaleSettings(nil, &pb.ScaleSettings{
		Asg: new("secret-asg"), AwsRole: new("arn:aws:iam::123456789012:role/secret"), Max: new(int32(5)), Min: new(int32(2)), Slots: new(int32(4)),
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

func TestScaleSettingsChangeOnlyWhatIsGiven(t *testing.T) {
	t.Parallel()
	old := &scale.Group{Spec: secretGroup(t)}
	for name, c := range map[string]struct {
		in   *pb.ScaleSettings
		want string
	}{
		"nothing":               {&pb.ScaleSettings{}, old.String()},
		"a zero":                {&pb.ScaleSettings{Min: new(int32(0))}, "role/secret, 0 to 5 hosts"},
		"the other driver":      {&pb.ScaleSettings{Command: new("kvm")}, "driver kvm, 2 to 5"},
		"single use":            {&pb.ScaleSettings{SingleUse: new(true)}, " 1 slots"},
		"both drivers":          {&pb.ScaleSettings{Command: new("kvm"), Asg: new("a")}, "exactly one driver"},
		"a path":                {&pb.ScaleSettings{Command: new("../../bin/sh")}, "without a path"},
		"below the minimum":     {&pb.ScaleSettings{Max: new(int32(1))}, "min is 2"},
		"memory without a unit": {&pb.ScaleSettings{Memory: new(16.0)}, "give a unit"},
		"not a number":          {&pb.ScaleSettings{Cpus: new(math.NaN())}, "CPUs must be"},
	} {
		spec, err := mergeScaleSettings(old, c.in, false)
		got := spec.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyClusterAdministratorsSeeDrivers(t *testing.T) {
	t.Parallel()
	b := zoned(t)
	b.do(&state.PutScaleGroup{Pool: "default", Group: "g", Spec: secretGroup(t)})
	b.do(&state.ChangeScaledHosts{Group: "default/g", Changes: []scale.Change{
		{Action: scale.Attach, Host: "h1", Machine: "i-secret"},
		{Action: scale.Request, Host: "h2"},
		{Action: scale.Stop, Host: "h2", From: scale.Starting, Failed: true, Reason: "secret output"},
	}})
	b.do(&state.ReportScaleDriver{Group: "default/g", Error: "secret error"})
	for user, sees := range map[string]bool{"ada": true, "sue": false} {
		res, err := b.fleet(user).GetPoolScaling(t.Context(), &pb.GetPoolScalingRequest{})
		if err != nil || len(res.GetGroups()) != 1 || res.GetGroups()[0].GetProblem() == "" || strings.Contains(res.String(), "secret") != sees {
			t.Errorf("%s gets %v, %v", user, res, err)
		}
	}
	_, err := b.fleet("sue").ScalePool(t.Context(), &pb.ScalePoolRequest{Pool: "own"})
	if ci.KindOf(err) != ci.Forbidden {
		t.Errorf("a tenant's admin scales a pool: %v", err)
	}
}
