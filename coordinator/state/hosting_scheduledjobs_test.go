package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func processConfig() service.Config {
	return service.Config{
		Args: []string{"a"}, Workdir: "/w", Files: []service.ContainerFile{{Path: "/f", Source: "f"}},
		Resources: ci.Resources{MilliCPU: 1, Memory: 1}, Peers: []service.Peer{{Name: "billing", Service: "billing-v2"}},
		Processes: []service.Process{{Name: "worker", Command: []string{"work"}, StopFirst: true, MaxParallel: 1}},
		Jobs:      []service.Process{{Name: "clean", Command: []string{"clean"}, Schedule: "@daily", Timezone: "UTC", Timeout: time.Hour}},
		Notify:    []ci.NotifyTarget{{Kind: ci.NotifySlack, Address: "#shop", Secret: "slack/shop"}},
	}
}

func processOps() []Op {
	key, tick := service.Key{Environment: "beta", Service: "worked"}, time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	release := releaseOf("worked", "shop", "worked", processConfig())
	release.Release.File.Contents = map[string][]byte{"f": []byte("content")}
	return []Op{
		release,
		&StartDeployment{ID: "worked", Key: key, Kind: service.KindDeploy, Release: "worked"},
		&ReconcileService{Key: key, Version: 1, Phase: service.PhaseSucceeded, Jobs: []JobUpdate{{
			Name: "clean", Schedule: "@daily UTC", Cursor: tick, Next: tick.Add(24 * time.Hour),
			Runs: []service.JobRun{{Number: 1, Tick: tick, Missed: 1, Skipped: 1, State: service.JobFailed, Exited: true, ExitCode: 1}},
		}}},
		&ScaleProcess{Key: key, Process: "worker", Replicas: new(1)},
		&StartJob{ID: "j", Key: key, Job: service.OneOff, Deployment: 1, Command: []string{"sh"}, Terminal: true},
		&CancelJob{Key: key, Job: service.OneOff, Number: 1},
		&NotifyService{Key: key, Event: ci.NotifyBackupFailed, Subject: "data", Message: "m"},
	}
}

func TestStartJob(t *testing.T) {
	w := hostingWorld(t)
	w.deploy("one", processConfig())
	oneOff := func(id string, command ...string) *StartJob {
		return &StartJob{ID: id, Key: apiKey, Job: service.OneOff, Deployment: 1, Command: command}
	}
	refused := func(op Op, want string) {
		t.Helper()
		if err := w.try(op); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", op, err, want)
		}
	}
	w.must(&StartJob{ID: "a", Key: apiKey, Job: "clean"})
	w.must(&StartJob{ID: "a", Key: apiKey, Job: "clean"})
	refused(&StartJob{ID: "b", Key: apiKey, Job: "clean"}, "run 1 of job clean has not finished")
	refused(&StartJob{ID: "b", Key: apiKey, Job: "worker"}, "has no job")
	refused(&CancelJob{Key: apiKey, Job: "clean", Number: 2}, "has no run 2")
	refused(&ScaleProcess{Key: apiKey, Process: "clean", Replicas: new(1)}, "has no process")
	refused(oneOff("b"), "the command must have")
	refused(oneOff("b", strings.Repeat("x", maxAudited+1)), "the command must have")
	for i := range service.MaxOneOffs {
		w.must(oneOff(fmt.Sprint(i), "sh"))
	}
	refused(oneOff("b", "sh"), "which is the limit")
}

func TestJobHistoryAndNotificationsAreBounded(t *testing.T) {
	w := hostingWorld(t)
	w.deploy("one", processConfig())
	for number := 1; number <= service.KeptJobRuns+5; number++ {
		update := JobUpdate{Name: "clean", Runs: []service.JobRun{{Number: number, State: service.JobFailed}}}
		w.must(&ReconcileService{Key: apiKey, Version: w.s.View().Service(apiKey).Version, Jobs: []JobUpdate{update}})
	}
	w.must(&NotifyService{Key: apiKey, Event: ci.NotifyJobFailed, Subject: "other"})
	v := w.s.View()
	job := JobsOf(v).Get(apiKey, "clean")
	if sent := v.PendingNotifications(); len(job.Runs) != service.KeptJobRuns || job.NextNumber() != service.KeptJobRuns+6 || len(sent) != 2 {
		t.Errorf("%d runs up to %d, and %d notifications", len(job.Runs), job.Runs[0].Number, len(sent))
	}
	w.must(&RemoveService{Key: apiKey})
	w.must(&ReconcileService{Key: apiKey, Version: w.s.View().Service(apiKey).Version, Delete: true})
	if left := JobsOf(w.s.View()).List(apiKey); len(left) > 0 {
		t.Errorf("a removed service has the jobs %+v", left)
	}
}

func TestEveryUseOfASecretIsPinnedAndGuarded(t *testing.T) {
	value, file := map[string]service.Value{"URL": {{Text: "db://"}, {Secret: "db"}}}, []service.ContainerFile{{Path: "/db", Secret: "db"}}
	for name, c := range map[string]service.Config{
		"value":   {Composed: value},
		"file":    {Files: file},
		"process": {Processes: []service.Process{{Name: "worker", Secrets: map[string]string{"DB": "db"}}}},
		"job":     {Jobs: []service.Process{{Name: "clean", Files: file}}},
	} {
		w := hostingWorld(t)
		release := releaseOf("one", "shop", "api", c)
		release.Release.File.Default.Approvals = &service.Approvals{Count: 1}
		w.must(release)
		start := &StartDeployment{ID: "one", Key: apiKey, Kind: service.KindDeploy, Release: "one"}
		if err := w.try(start); err == nil {
			t.Errorf("%s: a deployment without its secret started", name)
		}
		w.setSecret(ci.EnvironmentSecret("beta"), "first")
		w.must(start)
		w.finish(apiKey)
		w.setSecret(ci.EnvironmentSecret("beta"), "second")
		owners := w.s.View().SecretOwners("shop", service.Key{Environment: "beta", Service: "other"}, "db")
		if w.currentSecret() != "first" || len(owners) != 1 {
			t.Errorf("%s: the deployment has %q, and the secret has the owners %v", name, w.currentSecret(), owners)
		}
	}
}
