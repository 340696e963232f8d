//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

var (
	imageBenchMiB    = flag.Int("runimages.mib", 64, "MiB in the layer that each build of BenchmarkImages adds")
	imageBenchRounds = flag.Int("runimages.rounds", 5, "interleaved rounds of BenchmarkImages")
	imageBenchBase   = flag.String("runimages.base", "", "absolute path of another slipway binary that BenchmarkImages compares with")
)

// benchBuild gives an image a new layer, which compresses to three quarters.
const benchBuild = `docker load -qi /busybox.tar
head -c $((MIB * 786432)) /dev/urandom | base64 >layer
printf 'FROM ` + busybox + `\nCOPY layer /\n' >Dockerfile
docker build -q -t app .`

const benchPush = `docker tag app $SLIPWAY_REGISTRY/app:1
echo plain-begin; docker --config ${SLIPWAY_REGISTRY_CONFIG:-$DOCKER_CONFIG} push -q $SLIPWAY_REGISTRY/app:1; echo plain-end`

const benchTest = "docker run --rm --network none app test -s /layer"

// BenchmarkImages times a build, a test and a push on one host, and the way of an image to another host beside a plain push and pull.
func BenchmarkImages(b *testing.B) {
	needs.Root(b)
	needs.Image(b, dockerClients)
	b.Run("steps", benchImageSteps)
	b.Run("transfer", benchImageTransfer)
}

// interleaveRounds reports the median seconds of each kind, and returns them.
func interleaveRounds(b *testing.B, measure func(round int, record func(kind string, seconds float64))) map[string]float64 {
	times := map[string][]float64{}
	for round := range *imageBenchRounds + 1 {
		measure(round, func(kind string, seconds float64) {
			if round > 0 { // the first one starts the engines
				times[kind] = append(times[kind], seconds)
			}
		})
	}
	b.ReportMetric(0, "ns/op")
	return reportMedians(b, times)
}

func reportMedians(b *testing.B, times map[string][]float64) map[string]float64 {
	medians := map[string]float64{}
	for kind, seconds := range times {
		all := slices.Sorted(slices.Values(seconds))
		medians[kind] = (all[len(all)/2] + all[(len(all)-1)/2]) / 2
		b.ReportMetric(medians[kind], "s/"+kind)
	}
	return medians
}

func benchImageSteps(b *testing.B) {
	fleets := map[string]*fleet{"": startFleet(b)}
	if *imageBenchBase != "" {
		fleets["base-"] = startFleet(b, func(f *fleet) { f.bin = *imageBenchBase })
	}
	modes := []string{"private", "host"}
	medians := interleaveRounds(b, func(round int, record func(string, float64)) {
		order := slices.Sorted(maps.Keys(fleets))
		if round%2 == 1 {
			slices.Reverse(order)
		}
		for _, mode := range modes {
			for _, prefix := range order {
				_, run := timeImageRun(fleets[prefix], mode, [2]string{"", benchBuild}, [2]string{"", benchTest}, [2]string{"", benchPush})
				record(prefix+mode, run.FinishedAt.Sub(run.CreatedAt).Seconds())
			}
		}
	})
	for _, f := range fleets {
		f.stop() // which stops the engines
	}
	for _, mode := range modes {
		if *imageBenchBase != "" {
			b.ReportMetric(medians[mode]/medians["base-"+mode], mode+"/base")
		}
	}
}

func benchImageTransfer(b *testing.B) {
	f := startFleet(b, noDocker())
	hosts := []*host{f.dockerHost("one"), f.dockerHost("two")}
	medians := interleaveRounds(b, func(_ int, record func(string, float64)) {
		_, run := timeImageRun(f, "private", [2]string{"one", benchBuild}, [2]string{"two", benchTest})
		var waited float64
		for _, part := range run.Steps[1].Attempts[0].Preparation {
			waited = max(waited, part.Seconds)
		}
		record("transfer", waited)
		pushed, _ := timeImageRun(f, "private", [2]string{"one", benchBuild + "\n" + benchPush})
		pulled, _ := timeImageRun(f, "private", [2]string{"two", "echo plain-begin; docker pull -q $SLIPWAY_REGISTRY/app:1; echo plain-end"})
		record("plain", plainSeconds(f, pushed)+plainSeconds(f, pulled))
	})
	for _, h := range hosts {
		f.must("agent", "remove", h.name, "--yes", "-m", "measured")
		h.over()
	}
	b.ReportMetric(medians["transfer"]/medians["plain"], "transfer/plain")
}

// timeImageRun takes the host and the script of each step.
func timeImageRun(f *fleet, mode string, steps ...[2]string) (id string, run timedRun) {
	var text strings.Builder
	fmt.Fprintf(&text, "name: images\ntimeout: 10m\nenv: { MIB: '%d' }\ndefaults: { image: %q, docker: %s }\nsteps:\n", *imageBenchMiB, dockerClients, mode)
	for i, s := range steps {
		place := ""
		if s[0] != "" {
			place = "tags: { host: " + s[0] + " },"
		}
		fmt.Fprintf(&text, "- { id: s%d, %s run: %q }\n", i, place, s[1])
	}
	id = f.passes(text.String()).ID
	f.must("runs", "show", id, "-o", "json").decode(f.t, &run)
	return id, run
}

var plainMark = regexp.MustCompile(`(\d\d:\d\d:\d\d\.\d+).*plain-(begin|end)`)

// plainSeconds returns the time between the marks in a run's log.
func plainSeconds(f *fleet, id string) float64 {
	log := f.must("logs", id, "--timestamps").stdout
	var at []time.Time
	for _, mark := range plainMark.FindAllStringSubmatch(log, -1) {
		parsed, _ := time.Parse(time.TimeOnly, mark[1])
		at = append(at, parsed)
	}
	if len(at) != 2 {
		f.t.Fatalf("the log has %d marks:\n%s", len(at), log)
	}
	return at[1].Sub(at[0]).Seconds()
}
