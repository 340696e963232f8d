package notify

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestServiceNotifications(t *testing.T) {
	for name, level := range map[string]int{"beside an older member": 4, "from events": state.Level} {
		t.Run(name, func(t *testing.T) { testServiceNotifications(t, level) })
	}
}

func TestARetryKeepsTheIDAndTheOrderOfEvents(t *testing.T) {
	b, key := newBed(t), service.Key{Environment: "prod", Service: "api"}
	file, _ := spec.ParseService([]byte("service: api\ndeploy: {}\nenvironments: { prod: { notify: { webhook: '"+b.url+"' } } }"), spec.Options{})
	b.must(&state.RaiseLevel{Level: state.Level})
	b.must(&state.PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true})
	b.must(&state.CreateRelease{Release: service.Release{ID: "r", Tenant: "shop", Image: "api", File: *file, Source: ci.Source{SHA: "abc"}}})
	b.must(&state.StartDeployment{ID: "d", Key: key, Kind: service.KindDeploy, Release: "r"})
	b.must(&state.EndDeployment{Key: key, Number: 1, Phase: service.PhaseFailed, Reason: "unhealthy"})
	b.statuses = []int{http.StatusBadGateway}
	b.pass(0)
	b.pass(time.Minute)
	got := b.requests()
	if len(got) != 3 || got[0].body != got[1].body || got[1].header.Get("Webhook-Id") == got[2].header.Get("Webhook-Id") {
		t.Fatalf("got %v", got)
	}
	for _, want := range []string{`"type":"deployment.failed"`, `"subject":"1","message":"unhealthy","cursor":"`, `"release":"r1","commit":"abc"`} {
		if !strings.Contains(got[2].body, want) {
			t.Errorf("%s lacks %s", got[2].body, want)
		}
	}
}

func testServiceNotifications(t *testing.T, level int) {
	b, key := newBed(t), service.Key{Environment: "prod", Service: "api"}
	b.must(&state.RaiseLevel{Level: level})
	b.cfg.ServiceURL = func(environment, name string) string { return "https://ci.test/" + name + "/" + environment }
	text := "service: api\ndeploy: {}\nnotify: [{ webhook: '" + b.url + "', events: job.failed }, { slack: '#ci', events: backup.failed }]"
	file, problems := spec.ParseService([]byte(text), spec.Options{})
	if file == nil {
		t.Fatal(problems)
	}
	b.must(&state.PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true})
	b.must(&state.CreateRelease{Release: service.Release{ID: "r", Tenant: "shop", Image: "api", File: *file}})
	b.must(&state.StartDeployment{ID: "d", Key: key, Kind: service.KindDeploy, Release: "r"})
	for _, c := range []struct {
		wait  time.Duration
		event ci.NotifyEvent
		want  string // empty if nothing is sent
	}{
		{0, ci.NotifyJobFailed, `"service":{"name":"api","environment":"prod","tenant":"shop","url":"https://ci.test/api/prod"},"subject":"x"`},
		{9 * time.Minute, ci.NotifyJobFailed, ""},
		{0, ci.NotifyBackupFailed, `api in prod: the backup of x failed\n\u003c!channel\u003e","type":"plain_text"`},
		{0, ci.NotifyBackupOverdue, ""},
		{2 * time.Minute, ci.NotifyJobFailed, `"type":"job.failed"`},
	} {
		b.pass(c.wait)
		before := len(b.requests())
		b.must(&state.NotifyService{Key: key, Event: c.event, Subject: "x", Message: "<!channel>"})
		b.pass(0)
		got := b.requests()[before:]
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0].body, c.want)) {
			t.Errorf("%s: got %v, want %q", c.event, got, c.want)
		}
	}
	for _, event := range ci.ServiceEvents() {
		if serviceHeadlines[event].text == "" {
			t.Errorf("%s has no headline", event)
		}
	}
}

func TestARetryGoesToTheCorrectedReceiver(t *testing.T) {
	const other = "{webhook: 'URL/other'}"
	for name, tt := range map[string]struct {
		level        int
		notify, want string
	}{
		"corrected":             {state.Level, "{webhook: 'URL/new'}, " + other, "/new"},
		"corrected and moved":   {state.Level, other + ", {webhook: 'URL/new'}", "/new"},
		"removed":               {state.Level, other, "/old"},
		"kept beside a new one": {state.Level, "{webhook: 'URL/new'}, {webhook: 'URL/old'}", "/old"},
		"two candidates":        {state.Level, "{webhook: 'URL/a'}, {webhook: 'URL/b'}", "/old"},
		"for other events":      {state.Level, "{webhook: 'URL/new', events: job.failed}", "/old"},
		"in a log of level 5":   {5, "{webhook: 'URL/new'}", "/old"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.must(&state.RaiseLevel{Level: tt.level})
			release := func(id, notify string) {
				text := "service: api\ndeploy: {}\nnotify: [" + strings.ReplaceAll(notify, "URL", b.url) + "]"
				file, _ := spec.ParseService([]byte(text), spec.Options{})
				b.must(&state.CreateRelease{Release: service.Release{ID: id, Tenant: "shop", Image: id, File: *file}})
				b.pass(0)
			}
			b.statuses = []int{http.StatusNotFound, http.StatusNotFound}
			release("a", "{webhook: 'URL/old'}, "+other)
			failed := state.AllServiceNotifications(b.store.View())[0].ID
			release("b", tt.notify)
			before := len(b.requests())
			retry := &state.RetryNotification{ID: failed}
			b.must(retry)
			b.pass(0)
			got := b.requests()[before:]
			if len(got) != 1 || got[0].path != tt.want || got[0].header.Get("Webhook-Id") != failed {
				t.Errorf("got %v, want %s at %s", got, failed, tt.want)
			}
		})
	}
}
