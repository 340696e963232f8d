package asgdriver

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

const terminateAction = "TerminateInstanceInAutoScalingGroup"

// mock is the HTTP client of a driver. Its description does not follow the changes, like one that lags.
type mock struct {
	*Driver
	t       *testing.T
	missing bool
	desired int
	// These are XML: parts of the group, and the results of other actions.
	settings, instances string
	results             map[string]string
	failures            map[string]failure // by action
	changes             []string
}

// failure is an error answer. Without a status, the connection breaks.
type failure struct {
	status        int
	code, message string
}

// awsNow is behind the coordinator's clock.
func awsNow() time.Time { return time.Now().Add(-2 * time.Minute).UTC() }

// xml nests content in the elements of a path.
func xml(path string, content any) string {
	text := fmt.Sprint(content)
	for _, name := range slices.Backward(strings.Split(path, "/")) {
		text = "<" + name + ">" + text + "</" + name + ">"
	}
	return text
}

func (m *mock) add(id, state string, protected bool) {
	m.instances += xml("member", xml("InstanceId", id)+xml("LifecycleState", state)+xml("ProtectedFromScaleIn", protected))
}

func (m *mock) Do(r *http.Request) (*http.Response, error) {
	action := r.FormValue("Action")
	result := m.results[action]
	switch action {
	case "DescribeAutoScalingGroups":
		if !m.missing {
			result = xml("AutoScalingGroups/member", xml("DesiredCapacity", m.desired)+xml("Instances", m.instances)+m.settings)
		}
	case "SetDesiredCapacity":
		m.changes = append(m.changes, "resize "+r.FormValue("DesiredCapacity"))
	case "SetInstanceProtection":
		m.changes = append(m.changes, fmt.Sprint("protect ", strings.Count(r.Form.Encode(), "InstanceIds.")))
	case terminateAction:
		m.changes = append(m.changes, "terminate "+r.FormValue("InstanceId")+" "+r.FormValue("ShouldDecrementDesiredCapacity"))
	}
	w := httptest.NewRecorder()
	w.Header().Set("Date", awsNow().Format(http.TimeFormat))
	f, fails := m.failures[action]
	switch {
	case !fails:
		fmt.Fprint(w, xml(action+"Response/"+action+"Result", result))
	case f.status == 0:
		return nil, io.ErrUnexpectedEOF
	default:
		w.WriteHeader(f.status)
		fmt.Fprint(w, xml("ErrorResponse/Error", xml("Code", f.code)+xml("Message", f.message)))
	}
	return w.Result(), nil
}

func (m *mock) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mock) mustFail(err error, text string) {
	m.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		m.t.Fatalf("got %v, want an error with %q", err, text)
	}
}

// expect consumes the requested changes.
func (m *mock) expect(changes ...string) {
	m.t.Helper()
	if !slices.Equal(m.changes, changes) {
		m.t.Errorf("requested %q, want %q", m.changes, changes)
	}
	m.changes = nil
}
