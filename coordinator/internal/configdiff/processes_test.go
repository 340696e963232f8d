package configdiff

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func approvedOf(c service.Config, content string) string {
	r := &service.Release{File: service.File{Contents: map[string][]byte{"f": []byte(content)}}}
	return fmt.Sprint(Approved(r, &service.Deployment{Config: c}))
}

// TestApproverSeesEveryFieldOfAProcess fails for a new field of service.Process that no entry shows.
func TestApproverSeesEveryFieldOfAProcess(t *testing.T) {
	changed := service.Process{
		Name: "b", Command: []string{"c"}, Args: []string{"a"}, Workdir: "/w", User: "u", Resources: ci.Resources{Memory: 1}, Shm: 1,
		Env: map[string]string{"A": ""}, Secrets: map[string]string{"B": "b"}, Composed: map[string]service.Value{"C": {{Secret: "c"}}},
		Files: []service.ContainerFile{{Path: "/f", Secret: "f"}}, Stop: service.Stop{Signal: "SIGINT"},
		Autoscale: service.Autoscale{Min: 1, Max: 2, CPU: 50},
		Replicas:  2, Health: service.Health{TCP: true}, StopFirst: true, MaxParallel: 2, Schedule: "@hourly", Timezone: "CET", Timeout: 1,
	}
	both := func(p service.Process) string {
		return approvedOf(service.Config{Processes: []service.Process{p}, Jobs: []service.Process{p}}, "")
	}
	base := service.Process{Name: "a", Schedule: "@daily"}
	for field := range reflect.TypeFor[service.Process]().Fields() {
		p := base
		reflect.ValueOf(&p).Elem().FieldByName(field.Name).Set(reflect.ValueOf(changed).FieldByName(field.Name))
		if both(p) == both(base) {
			t.Errorf("a change of %s is invisible", field.Name)
		}
	}
}

func TestApproverSeesTheContentOfFiles(t *testing.T) {
	c := service.Config{Jobs: []service.Process{{Name: "a", Files: []service.ContainerFile{{Path: "/f", Source: "f"}}}}}
	if approvedOf(c, "\x00a") == approvedOf(c, "\x00b") {
		t.Error("a change of a binary file is invisible")
	}
	changes := Diff(Approved(&service.Release{}, &service.Deployment{Config: c}),
		Approved(&service.Release{File: service.File{Contents: map[string][]byte{"f": []byte("debug = true")}}}, &service.Deployment{Config: c}))
	if len(changes) != 2 || changes[1].Key != "content.f" || *changes[1].To != "debug = true" {
		t.Errorf("%+v", changes)
	}
}
