package metricstore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	web   = service.Key{Environment: "beta", Service: "web"}
	start = time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func oneRequest(instance service.InstanceID) []telemetry.Sample {
	sample := telemetry.Sample{Series: telemetry.Series{Key: web, Tenant: "shop", Release: "r1", Instance: instance}}
	sample.Requests[telemetry.OK] = 1
	return []telemetry.Sample{sample}
}

func requests(t *testing.T, s Store, now time.Time, q telemetry.Query) (total uint64, answer *telemetry.Answer) {
	t.Helper()
	answer, err := s.Query(now, q)
	must(t, err)
	for _, sample := range answer.Totals {
		total += sample.Total()
	}
	return total, answer
}

func TestHistoryIsMergedAndExpires(t *testing.T) {
	t.Parallel()
	s, now := Store(t.TempDir()), start.Add(2*time.Hour)
	for at := start; at.Before(now); at = at.Add(time.Minute) {
		must(t, s.Append(at, append(oneRequest("a"), oneRequest("b")...)))
	}
	all := telemetry.Query{Key: web, Tenant: "shop", From: start.Unix(), To: now.Unix(), Step: time.Hour}
	for range 2 {
		must(t, s.Compact(now))
		if total, answer := requests(t, s, now, all); total != 240 || len(answer.Points) != 2 || answer.Points[0].Total() != 120 {
			t.Fatalf("the history has %+v", answer)
		}
	}
	if coarse, _ := filepath.Glob(string(s) + "/*/*" + coarseSuffix); len(coarse) != 3 {
		t.Errorf("the merged files are %v", coarse)
	}
	recent := telemetry.Query{Key: web, Tenant: "shop", Last: telemetry.Detail, Instances: true}
	if total, answer := requests(t, s, now, recent); total != 120 || len(answer.Totals) != 2 {
		t.Errorf("the last hour has %+v", answer)
	}
	if all.Tenant = "bank"; first(requests(t, s, now, all)) != 0 {
		t.Error("the next owner of the name sees the history")
	}
	must(t, s.Compact(now.Add(25*time.Hour)))
	if left, _ := os.ReadDir(string(s)); len(left) != 0 {
		t.Errorf("%v has not expired", left)
	}
}

func first(total uint64, _ *telemetry.Answer) uint64 { return total }

func TestCursorReturnsEachSampleOnce(t *testing.T) {
	t.Parallel()
	s, cursor, total := Store(t.TempDir()), start.Unix(), uint64(0)
	for second := range 70 {
		now := start.Add(time.Duration(second) * time.Second)
		if second < 50 {
			must(t, s.Append(now, oneRequest("a")))
		}
		if second%7 == 0 {
			n, answer := requests(t, s, now, telemetry.Query{From: cursor, Last: time.Minute})
			total, cursor = total+n, answer.To
		}
	}
	if total != 50 {
		t.Errorf("read %d of 50 requests", total)
	}
}

func TestCutLineLosesOnlyItself(t *testing.T) {
	t.Parallel()
	s := Store(t.TempDir())
	_, err := s.appendFile(segmentFile(s.dir(web, "shop"), start, detailSuffix), fmt.Appendf(nil, `%d {"Key":`, start.Unix()))
	must(t, err)
	must(t, s.Append(start, oneRequest("a")))
	if total, _ := requests(t, s, start.Add(time.Minute), telemetry.Query{Last: time.Hour}); total != 1 {
		t.Errorf("read %d requests", total)
	}
}

func FuzzScan(f *testing.F) {
	f.Add(appendSample(nil, oneRequest("a")[0]))
	f.Add([]byte("1 {\"Latency\":[1,2\n\n9 null"))
	f.Fuzz(func(t *testing.T, data []byte) {
		scan(data, 0, 10, func(sample *telemetry.Sample) {
			if sample.At < 0 || sample.At >= 10 {
				t.Errorf("a sample at %d was selected", sample.At)
			}
		})
	})
}

func TestAccessLogIsBoundedAndFollowedAcrossRotation(t *testing.T) {
	t.Parallel()
	s := Store(t.TempDir())
	_, reader, err := s.ReadAccess(web, "shop", 0, func(*service.LogLine) bool { return true })
	must(t, err)
	defer reader.Close()
	const count = 10
	followed := 0
	for i := range count + 1 {
		if i < count {
			line := service.LogLine{At: start.Add(time.Duration(i)), Text: strings.Repeat("x", maxAccessFile/4)}
			must(t, s.AppendAccess(web, "shop", []service.LogLine{line}))
		}
		lines, err := reader.Next()
		must(t, err)
		for _, line := range lines {
			if !line.At.Equal(start.Add(time.Duration(followed))) {
				t.Fatalf("line %d is that of %v", followed, line.At)
			}
			followed++
		}
	}
	var size int64
	files, _ := os.ReadDir(s.dir(web, "shop"))
	for _, f := range files {
		info, _ := f.Info()
		size += info.Size()
	}
	if followed != count || size > 2*maxAccessFile {
		t.Errorf("followed %d of %d lines, and %d bytes are stored", followed, count, size)
	}
}
