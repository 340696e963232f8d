package dockerproxy

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// In the tables L stands for our labels, and $S for the step's socket.
func (b *fixture) fill(s string) string {
	labels, err := json.Marshal(b.Labels)
	if err != nil {
		b.t.Fatal(err)
	}
	inner := strings.Trim(string(labels), "{}")
	return strings.NewReplacer(`"L":1`, inner, `"$S`, `"`+b.Socket).Replace(s)
}

func TestPatchContainer(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	for name, tt := range map[string]struct {
		body, want string
		volumes    []string
	}{
		"labels": {
			`{"Image":"a","HostConfig":{},"Labels":{"a":"b","io.slipway.run":"x","io\u002eslipway.attempt":"y"}}`,
			`{"Image":"a","HostConfig":{},"Labels":{"a":"b","L":1}}`, nil,
		},
		"no labels":   {`{"Image":"a","HostConfig":{}}`, `{"Image":"a","HostConfig":{},"Labels":{"L":1}}`, nil},
		"null labels": {`{"Image":"a","Labels":null,"HostConfig":null}`, `{"Image":"a","HostConfig":null,"Labels":{"L":1}}`, nil},
		"null":        {`null`, `{"Labels":{"L":1}}`, nil},
		"unknown fields and numbers stay": {
			`{"New":{"x":[1,{"y":null}]},"HostConfig":{"Memory":9223372036854775807,"Odd":1.0000000000000000001,"E":1e400}}`,
			`{"New":{"x":[1,{"y":null}]},"HostConfig":{"Memory":9223372036854775807,"Odd":1.0000000000000000001,"E":1e400},"Labels":{"L":1}}`, nil,
		},
		"any case, and Unicode's": {
			`{"labels":{"a":"1"},"LABELS":{"io.slipway.run":"x","b":"2"},"ho\u017ftConfig":{"binds":["/run/docker.sock:/s"]},"HOSTCONFIG":{"Memory":1}}`,
			`{"Labels":{"a":"1","b":"2","L":1},"HostConfig":{"Binds":["$S:/s"],"Memory":1}}`, nil,
		},
		"null in between": {
			`{"Labels":{"a":"1"},"labels":null,"HostConfig":{"Binds":["v:/gone"]},"hostconfig":null,"Hostconfig":{"CpuShares":2}}`,
			`{"Labels":{"L":1},"HostConfig":{"CpuShares":2}}`, nil,
		},
		"last list wins": {
			`{"HostConfig":{"Binds":["one:/x"],"binds":["two:/x"],"BINDS":["three:/x:ro"]}}`,
			`{"HostConfig":{"Binds":["three:/x:ro"]},"Labels":{"L":1}}`,
			[]string{"three"},
		},
		"binds": {
			`{"HostConfig":{"Binds":["/src:/src","/var/run/../run//docker.sock:/var/run/docker.sock:ro","cache:/c","/anon","/run:/r","x:ro","a:/b"]}}`,
			`{"HostConfig":{"Binds":["/src:/src","$S:/var/run/docker.sock:ro","cache:/c","/run:/r","x:ro","a:/b"],
			 "Mounts":[{"Type":"volume","Target":"/anon","VolumeOptions":{"Labels":{"L":1}}}]},"Labels":{"L":1}}`,
			[]string{"cache"},
		},
		"mounts": {
			`{"HostConfig":{"Mounts":[
			{"Type":"bind","Source":"/var/run/docker.sock","Target":"/s","ReadOnly":true,"BindOptions":{"Propagation":"rprivate"}},
			{"type":"volume","source":"n","target":"/n","volumeoptions":{"NoCopy":true,"labels":{"io.slipway.run":"x","k":"v"}}},
			{"Type":"volume","Target":"/a","VolumeOptions":null},
			{"Type":"tmpfs","Target":"/t"}]}}`,
			`{"HostConfig":{"Mounts":[
			{"Type":"bind","Source":"$S","Target":"/s","ReadOnly":true,"BindOptions":{"Propagation":"rprivate"}},
			{"type":"volume","source":"n","target":"/n","VolumeOptions":{"NoCopy":true,"Labels":{"k":"v","L":1}}},
			{"Type":"volume","Target":"/a","VolumeOptions":{"Labels":{"L":1}}},
			{"Type":"tmpfs","Target":"/t"}]},"Labels":{"L":1}}`, nil,
		},
		"nameless volumes": {
			`{"Volumes":{"/v":{},"/w/":{},"/t":{}},"HostConfig":{"Binds":["nn:/w"],"Tmpfs":{"/t":""},"VolumeDriver":"d"}}`,
			`{"Volumes":{"/v":{},"/w/":{},"/t":{}},"HostConfig":{"Binds":["nn:/w"],"Tmpfs":{"/t":""},"VolumeDriver":"d",
			 "Mounts":[{"Type":"volume","Target":"/v","VolumeOptions":{"Labels":{"L":1},"DriverConfig":{"Name":"d"}}}]},"Labels":{"L":1}}`,
			[]string{"nn d"},
		},
		"volumes of the image": {
			`{"Image":"db","HostConfig":{"Mounts":[{"Type":"volume","Target":"/data","Source":"n"}]}}`,
			`{"Image":"db","HostConfig":{"Mounts":[{"Type":"volume","Target":"/data","Source":"n","VolumeOptions":{"Labels":{"L":1}}},
			 {"Type":"volume","Target":"/var/db","VolumeOptions":{"Labels":{"L":1}}}]},"Labels":{"L":1}}`, nil,
		},
		"volumes from": {
			`{"Image":"db","Volumes":{"/v":{},"/w":{}},"HostConfig":{"VolumesFrom":["lender:ro"]}}`,
			`{"Image":"db","Volumes":{"/v":{},"/w":{}},"HostConfig":{"VolumesFrom":["lender:ro"],"Mounts":[
			 {"Type":"volume","Target":"/var/db","VolumeOptions":{"Labels":{"L":1}}},
			 {"Type":"volume","Target":"/w","VolumeOptions":{"Labels":{"L":1}}}]},"Labels":{"L":1}}`, nil,
		},
		"fields of the host at the top": {
			`{"Image":"a","Binds":["/run/docker.sock:/s"]}`,
			`{"Image":"a","Binds":["/run/docker.sock:/s"],"HostConfig":{"Image":"a","Binds":["$S:/s"],"Labels":{"L":1}},"Labels":{"L":1}}`, nil,
		},
	} {
		for _, path := range []string{"/v1.41/containers/create", "/containers/create", "/v1.24/containers/%63reate"} {
			status, answer := b.send(http.MethodPost, path+"?name=x", tt.body)
			if status != http.StatusCreated {
				t.Errorf("%s: %d %s", name, status, answer)
				continue
			}
			got, before := f.last()
			if diff := cmp.Diff(canonical(t, b.fill(tt.want)), canonical(t, got.body)); diff != "" || got.query != "name=x" {
				t.Errorf("%s: ?%s, body (-want +got)\n%s", name, got.query, diff)
			}
			var volumes []string
			for _, c := range before {
				if !strings.HasSuffix(c.path, "/volumes/create") {
					t.Errorf("%s: asked for %s", name, c.path)
				}
				var v struct {
					Name, Driver string
					Labels       map[string]string
				}
				if err := json.Unmarshal([]byte(c.body), &v); err != nil || !cmp.Equal(v.Labels, b.Labels) {
					t.Errorf("%s: volume %s: %v", name, c.body, err)
				}
				volumes = append(volumes, strings.TrimSpace(v.Name+" "+v.Driver))
			}
			if !cmp.Equal(volumes, tt.volumes) {
				t.Errorf("%s: made volumes %v, want %v", name, volumes, tt.volumes)
			}
		}
	}
}

// A header that means nothing to the engine here is no way around the labels.
func TestUpgradeHidesNothing(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{CgroupParent: "/p"})
	for target, want := range map[string]string{"/v1.41/containers/create": "io.slipway.attempt", "/build": "forcerm=1", "/commit": "io.slipway.attempt"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://docker"+target, strings.NewReader(`{"HostConfig":{}}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Connection", "Upgrade")
		req.Header.Set("Upgrade", "tcp")
		resp, err := b.client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if got, _ := f.last(); resp.StatusCode != http.StatusCreated || !strings.Contains(got.query+got.body, want) {
			t.Errorf("%s: %s, arrives as %+v", target, resp.Status, got)
		}
	}
}

func TestPatchOthers(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	for _, noun := range []string{"networks", "volumes", "services", "secrets", "configs"} {
		body := `{"Name":"n","Labels":{"a":"b","io.slipway.run":"mine"},"Binds":["/run/docker.sock:/s"],"Big":12345678901234567890}`
		if status, answer := b.send(http.MethodPost, "/v1.41/"+noun+"/create", body); status != http.StatusCreated {
			t.Errorf("%s: %d %s", noun, status, answer)
		}
		got, before := f.last()
		want := b.fill(`{"Name":"n","Labels":{"a":"b","L":1},"Binds":["/run/docker.sock:/s"],"Big":12345678901234567890}`)
		if diff := cmp.Diff(canonical(t, want), canonical(t, got.body)); diff != "" || len(before) > 0 {
			t.Errorf("%s: %v before, body (-want +got)\n%s", noun, before, diff)
		}
	}
}

// The volumes of a service's containers are the step's, too. The step's socket is not on
// every node that they may run on.
func TestPatchService(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	for body, want := range map[string]string{
		`{"TaskTemplate":{"ContainerSpec":{"Image":"a","Mounts":[{"Type":"volume","Source":"v","Target":"/v"},
			{"Type":"bind","Source":"/var/run/docker.sock","Target":"/s"}]},"ForceUpdate":1}}`: `{"TaskTemplate":{"ContainerSpec":{"Image":"a",
			"Mounts":[{"Type":"volume","Source":"v","Target":"/v","VolumeOptions":{"Labels":{"L":1}}},
			{"Type":"bind","Source":"/var/run/docker.sock","Target":"/s"}]},"ForceUpdate":1},"Labels":{"L":1}}`,
		`{"TaskTemplate":{"PluginSpec":{"Name":"p"}}}`: `{"TaskTemplate":{"PluginSpec":{"Name":"p"}},"Labels":{"L":1}}`,
	} {
		b.send(http.MethodPost, "/v1.41/services/create", body)
		got, _ := f.last()
		if diff := cmp.Diff(canonical(t, b.fill(want)), canonical(t, got.body)); diff != "" {
			t.Errorf("%s (-want +got)\n%s", body, diff)
		}
	}
}

// A second `docker stack deploy` sends specs without our labels. Objects that the attempt did not create are not
// relabeled.
func TestUpdateKeepsLabels(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	f.handle = func(w http.ResponseWriter, r *http.Request) {
		switch _, name, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1.41/"), "/"); name {
		case "ours":
			_, _ = io.WriteString(w, b.fill(`{"ID":"1","Spec":{"Name":"ours","Labels":{"a":"b","L":1}}}`))
		case "theirs":
			_, _ = io.WriteString(w, `{"ID":"2","Spec":{"Labels":{"io.slipway.attempt":"other","io.slipway.cluster":"test-dockerproxy"}}}`)
		case "gone":
			http.Error(w, `{"message":"not found"}`, http.StatusNotFound)
		}
	}
	body := `{"Name": "n","Labels":{"a":"c"}}`
	for _, noun := range []string{"services", "secrets", "configs"} {
		for name, want := range map[string]string{"ours": b.fill(`{"Name":"n","Labels":{"a":"c","L":1}}`), "theirs": body, "gone": body} {
			target := "/v1.41/" + noun + "/" + name + "/update"
			b.send(http.MethodPost, target+"?version=7", body)
			got, _ := f.last()
			if got.path != target || got.query != "version=7" || canonical(t, got.body) != canonical(t, want) {
				t.Errorf("%s arrives as %+v, want %s", target, got, want)
			}
		}
	}
}

// Requests that create nothing reach the engine unchanged.
func TestUntouched(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{CgroupParent: "/p"})
	body := `{ "Labels" : {"io.slipway.run":"x"}, "HostConfig": {"Binds":["/run/docker.sock:/s"]} }`
	for _, target := range []string{
		"/v1.41/containers/x/update", "/containers/x/rename?name=a%2Fb;c", "/networks/x/connect", "/images/create?fromImage=a",
		"/v1.41/build/prune", "/build?version=2&t=a", "/v1.41/containers/create/more", "/containers/creates", "/x/containers/create",
	} {
		b.send(http.MethodPost, target, body)
		got, _ := f.last()
		path, query, _ := strings.Cut(target, "?")
		if got.body != body || got.path != path || got.query != query {
			t.Errorf("%s arrives as %+v", target, got)
		}
	}
	if _, _ = b.send(http.MethodPut, "/containers/create", body); true {
		if got, _ := f.last(); got.body != body {
			t.Errorf("a PUT arrives as %+v", got)
		}
	}
}

func TestCgroupParent(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{CgroupParent: "/slipway/a b"})
	for body, want := range map[string]string{
		`{"HostConfig":{"cgroupparent":"/mine"}}`: `{"HostConfig":{"CgroupParent":"/slipway/a b"},"Labels":{"L":1}}`,
		`{"Image":"a","cgroupParent":"/mine"}`:    `{"Image":"a","cgroupParent":"/mine","HostConfig":{"Image":"a","CgroupParent":"/slipway/a b","Labels":{"L":1}},"Labels":{"L":1}}`,
	} {
		b.send(http.MethodPost, "/containers/create", body)
		got, _ := f.last()
		if diff := cmp.Diff(canonical(t, b.fill(want)), canonical(t, got.body)); diff != "" {
			t.Errorf("%s (-want +got)\n%s", body, diff)
		}
	}
	for target, want := range map[string]string{
		"/build":                       "forcerm=1&cgroupparent=%2Fslipway%2Fa+b",
		"/v1.41/build?cgroupparent=%2": "forcerm=1&cgroupparent=%2Fslipway%2Fa+b&cgroupparent=%2",
		"/build?version=1&rm=False":    "forcerm=1&cgroupparent=%2Fslipway%2Fa+b&version=1&rm=False",
		"/build?t=a&version=2":         "t=a&version=2",
	} {
		b.send(http.MethodPost, target, "tar")
		if got, _ := f.last(); got.query != want || got.body != "tar" {
			t.Errorf("%s arrives with %+v, want %s", target, got, want)
		}
	}
}

func TestRefused(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	big := `{"Env":["` + strings.Repeat("x", maxBody) + `"]}`
	for body, want := range map[string]string{
		big:                             "has more than 4 MiB",
		`{"Labels":`:                    "at byte 9: unexpected EOF",
		`[]`:                            "expected a JSON object",
		`{"Labels":[]}`:                 "Labels: expected a JSON object",
		`{"HostConfig":7}`:              "HostConfig: expected a JSON object",
		`{"HostConfig":{"Binds":7}}`:    "Binds: json: cannot unmarshal",
		`{"HostConfig":{"Mounts":[7]}}`: "expected a JSON object",
		`{"HostConfig":{"Mounts":[{"Source":{}}]}}`: "Source: json: cannot unmarshal",
	} {
		status, answer := b.send(http.MethodPost, "/v1.41/containers/create", body)
		var e struct{ Message string }
		if err := json.Unmarshal([]byte(answer), &e); err != nil || status != http.StatusBadRequest || !strings.Contains(e.Message, want) {
			t.Errorf("%.40s: %d %s (%v), want %s", body, status, answer, err, want)
		}
	}
	f.handle = func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		_, _ = w.Write([]byte(`{"message":"taken"}`))
	}
	status, answer := b.send(http.MethodPost, "/containers/create", `{"HostConfig":{"Binds":["vol:/v"]}}`)
	if c, _ := f.last(); status != http.StatusConflict || strings.TrimSpace(answer) != `{"message":"taken"}` || c.path != "/volumes/create" {
		t.Errorf("a volume that the engine refuses: %d %s, last was %s", status, answer, c.path)
	}
}

func TestCommitQuery(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	for target, before := range map[string]string{"/v1.41/commit?container=c&changes=ENV+a%3Db": "container=c&changes=ENV+a%3Db&", "/commit": ""} {
		b.send(http.MethodPost, target, "{}")
		want := before + "changes=LABEL+io.slipway.attempt%3D%22%22+io.slipway.cluster%3D%22%22"
		if got, _ := f.last(); got.query != want || got.body != "{}" {
			t.Errorf("%s arrives as %+v, want %s", target, got, want)
		}
	}
}
