//go:build e2e

package e2e

import (
	"bytes"
	"encoding/base64"
	bin "encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// args are fields of a request.
type args = map[string]any

func pick[T any](m *model, from ...T) (none T) {
	if len(from) == 0 {
		return none
	}
	return from[m.rnd.IntN(len(from))]
}

func describeMethod(m *model, method string) protoreflect.MethodDescriptor {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("slipway.v1." + strings.ReplaceAll(method, "/", ".")))
	if err != nil {
		m.t.Fatalf("%s: %v", method, err)
	}
	return d.(protoreflect.MethodDescriptor)
}

// post sends a request as JSON, and returns the status and the body.
func (m *model) post(token, method string, request args) (int, string) {
	m.t.Helper()
	body, _ := json.Marshal(request) // plain data cannot fail
	if request == nil {
		body = []byte("{}")
	}
	kind, streams := "application/json", describeMethod(m, method).IsStreamingServer()
	if streams {
		kind, body = "application/connect+json", append(bin.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...)
	}
	req, err := http.NewRequestWithContext(m.t.Context(), http.MethodPost, m.f.URL+"/slipway.v1."+method, bytes.NewReader(body))
	if err != nil {
		m.t.Fatal(err)
	}
	req.Header = http.Header{"Content-Type": {kind}, "Authorization": {"Bearer " + token}}
	if strings.HasSuffix(method, "/WatchEvents") { // it never ends
		req.Header.Set("Connect-Timeout-Ms", "500")
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		m.t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil && !streams {
		m.t.Fatal(err)
	}
	return res.StatusCode, string(text)
}

// admin observes the fleet.
func (m *model) admin(method string, request args, into any) {
	m.t.Helper()
	if status, body := m.post(m.f.token, method, request); status != http.StatusOK || json.Unmarshal([]byte(body), into) != nil {
		m.t.Fatalf("%s: %d %s", method, status, body)
	}
}

var foundNothing = regexp.MustCompile(`"code": ?"(not_found|invalid_argument)"`)

var encodedBytes = regexp.MustCompile(`"data": ?"([^"]+)"`)

// call makes a call as the member. It fills in the objects that given does not name.
func (m *model) call(method string, given args) (body string) {
	m.t.Helper()
	request, fields := args{}, describeMethod(m, method).Input().Fields()
	for _, name := range []string{"run", "step", "service", "environment", "id", "repo", "reason", "query"} {
		if _, set := given[name]; !set && fields.ByName(protoreflect.Name(name)) != nil {
			request[name] = m.choose(name, request, given)
		}
	}
	maps.Copy(request, given)
	status, body := m.post(m.token, method, request)
	m.history = append(m.history, fmt.Sprintf("%s %.300q: %d %.200q", method, fmt.Sprint(request), status, body))
	if status == http.StatusInternalServerError {
		m.t.Fatalf("%s: %s", method, body)
	}
	if !foundNothing.MatchString(body) {
		m.covered[method] = true
	}
	m.scan(method, body)
	for _, match := range encodedBytes.FindAllStringSubmatch(body, -1) {
		data, _ := base64.StdEncoding.DecodeString(match[1])
		m.scan(method, string(data))
	}
	return body
}

func (m *model) choose(field string, chosen, given args) string {
	switch field {
	case "run":
		return pick(m, m.runs()...)
	case "step":
		run, _ := given["run"].(string)
		if run == "" {
			run, _ = chosen["run"].(string)
		}
		return pick(m, m.stepsOf(run)...)
	case "service":
		return "api"
	case "environment":
		return "prod"
	case "id":
		return pick(m, m.promotions(false)...)
	case "repo":
		return m.app.repo
	default:
		return "text"
	}
}

// field returns a text field of a response.
func field(body, name string) string {
	if match := regexp.MustCompile(`"` + name + `": ?"([^"]*)"`).FindStringSubmatch(body); match != nil {
		return match[1]
	}
	return ""
}

// runs returns the IDs of the runs, newest first.
func (m *model) runs(workflow ...string) (ids []string) {
	var list struct{ Runs []struct{ ID string } }
	m.admin("RunService/ListRuns", args{"workflow": strings.Join(workflow, ""), "limit": 15}, &list)
	for _, r := range list.Runs {
		ids = append(ids, r.ID)
	}
	return ids
}

type modelRun struct {
	Trust string
	Steps []modelStep
}

type modelStep struct {
	ID, Promotion string
	Attempts      []struct{ State string }
}

func (m *model) run(id string) modelRun {
	var answer struct{ Run modelRun }
	if id != "" {
		m.admin("RunService/GetRun", args{"run": id}, &answer)
	}
	return answer.Run
}

func (m *model) stepsOf(run string) (ids []string) {
	for _, s := range m.run(run).Steps {
		ids = append(ids, s.ID)
	}
	return ids
}

// attemptsOf changes whenever a run has new logs.
func (m *model) attemptsOf(run string) string { return fmt.Sprint(run, m.run(run)) }

func (m *model) promotions(open bool) (ids []string) {
	var list struct{ Promotions []struct{ ID string } }
	m.admin("PromotionService/ListPromotions", args{"open": open, "tenant": "default"}, &list)
	for _, p := range list.Promotions {
		ids = append(ids, p.ID)
	}
	return ids
}

func (m *model) releases() (ids []string) {
	var list struct{ Releases []struct{ ID string } }
	m.admin("HostingService/ListReleases", args{"service": "api"}, &list)
	for _, r := range list.Releases {
		ids = append(ids, r.ID)
	}
	return ids
}

// signIn returns a new browser session of a member.
func (m *model) signIn(name string) string {
	m.t.Helper()
	var link struct{ URL string }
	m.f.must("user", "link", name, "-o", "json").decode(m.t, &link)
	m.f.must("member", "add", name, "--tenant", "default")
	req, err := http.NewRequestWithContext(m.t.Context(), http.MethodGet, link.URL, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		m.t.Fatal(err)
	}
	defer res.Body.Close()
	if len(res.Cookies()) == 0 {
		m.t.Fatalf("the sign-in link leads to %s", res.Header.Get("Location"))
	}
	return res.Cookies()[0].Value
}
