package spec

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestAutoscaleMergesByEnvironment(t *testing.T) {
	t.Parallel()
	f := mustParseService(t, `service: api
build: .
deploy:
  port: 80
  autoscale: { min: 2, max: 10, cpu: 70% }
  update: { max_error_rate: 0.29% }
environments:
  pr: { from: pull_request }
  beta: { replicas: 1 }
  test: { autoscale: none }
  prod: { autoscale: { min: 4, cpu: none, requests: 50 }, update: { canary: 1, if_unknown: continue } }
`)
	for name, want := range map[string]service.Autoscale{
		"": {Min: 2, Max: 10, CPU: 70, DownAfter: 5 * time.Minute}, "prod": {Min: 4, Max: 10, Requests: 50, DownAfter: 5 * time.Minute},
		"pr": {}, "beta": {}, "test": {},
	} {
		c := f.For(name).Config
		if c.Autoscale != want || c.Replicas != max(want.Min, 1) || (c.Update.MaxErrorRate == 29) != (name == "prod") {
			t.Errorf("environment %q has %d replicas, %+v and %+v", name, c.Replicas, c.Autoscale, c.Update)
		}
	}
}

func TestProcessAutoscale(t *testing.T) {
	t.Parallel()
	f := mustParseService(t, `service: api
build: .
deploy: { port: 80, autoscale: { max: 3, requests: 10 } }
processes:
  mail: [mail]
  worker: { command: [work], autoscale: { min: 2, max: 8, cpu: 60% } }
environments:
  pr: { from: pull_request }
  prod: { processes: { worker: { autoscale: { max: 20 } } } }
`)
	for name, most := range map[string]int{"": 8, "prod": 20, "pr": 0} {
		c := f.For(name).Config
		worker := c.For("worker")
		if worker.Autoscale.Max != most || worker.Replicas != max(min(most, 2), 1) || c.For("mail").Autoscale.On() {
			t.Errorf("environment %q has %+v", name, c.Processes)
		}
	}
	src := serviceWith("port: 80\nprocesses: { w: { command: w, autoscale: { max: 2, requests: 1 } } }")
	_, problems := ParseService([]byte(src), Options{})
	if !strings.Contains(problems.Error(), "use cpu") {
		t.Errorf("a process that scales by requests has the problems %v", problems)
	}
}

func TestAutoscaleAndCanaryErrors(t *testing.T) {
	t.Parallel()
	const sandbox = "\nbuild: .\nenvironments: { pr: { from: pull_request, autoscale: { max: 2, cpu: 50% } } }"
	for keys, want := range map[string]string{
		"autoscale: { max: 3 }":                                  "needs a target",
		"autoscale: { cpu: 70% }":                                "needs max",
		"autoscale: { min: 4, max: 3, cpu: 70% }":                "cannot exceed max",
		"autoscale: { min: 0, max: 3, cpu: 70% }":                "min",
		"autoscale: { max: 3, cpu: 0.7 }":                        "must be a percentage",
		"autoscale: { max: 3, cpu: 0% }":                         "from 1%",
		"autoscale: { max: 3, cpu: 95% }, resources: { cpu: 1 }": "would never grow",
		"autoscale: { max: 3, cpu: 70%, down_after: 1s }":        "at least 10s",
		"autoscale: { max: 3, requests: 10 }":                    "only an HTTP service",
		"autoscale: { max: 3, cpu: 70% }, replicas: 2":           "no effect beside autoscale",
		"autoscale: { max: 3, cpu: 70% }, volumes: ['d:/d']":     "cannot autoscale",
		"port: 80" + sandbox:                                     "a sandbox cannot autoscale",
		"port: 80, update: { max_error_rate: 2% }":               "no effect without a canary",
		"port: 80, update: { canary: 1, max_error_rate: 2 }":     "must be a percentage",
		"port: 80, update: { canary: 1, max_error_rate: 0% }":    "at least 0.01%",
		"port: 80, update: { canary: 1, if_unknown: continue }":  "no effect without max_error_rate",
		"update: { canary: 1, max_error_rate: 2% }":              "only an HTTP service",
		"port: 80, protocol: tcp, access_log: true":              "only an HTTP service",
	} {
		f, problems := ParseService([]byte(serviceWith(keys)), Options{})
		if f != nil || len(problems) != 1 || !strings.Contains(problems.Error(), want) {
			t.Errorf("%s\ngot %v\nwant one error with %q", keys, problems, want)
		}
	}
}
