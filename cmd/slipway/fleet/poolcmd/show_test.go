package poolcmd

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestChartHoldsEachSampleUntilTheNext(t *testing.T) {
	now := time.Now()
	var samples []*pb.ScaleSample
	for _, s := range []struct{ minutesAgo, hosts int32 }{{200, 99}, {90, 1}, {9, 8}, {4, 0}, {0, 4}} {
		samples = append(samples, &pb.ScaleSample{At: timestamppb.New(now.Add(-time.Duration(s.minutesAgo) * time.Minute)), Hosts: s.hosts})
	}
	got := strings.Join(chartRow("hosts", samples, time.Hour, (*pb.ScaleSample).GetHosts), " ")
	want := "hosts 8 " + strings.Repeat("▁", 50) + "█████····▄"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
