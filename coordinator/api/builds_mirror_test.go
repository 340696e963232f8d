package api

import "testing"

func TestImageMirrorSettings(t *testing.T) {
	t.Parallel()
	const get, update = "ImageMirrorService/GetImageMirror", "ImageMirrorService/UpdateImageMirror"
	b := newFixture(t)
	b.answer("ada", get, `{}`, `"enabled":true`, `"name":"docker.io"`, `"url":"https://registry-1.docker.io"`)
	for request, want := range map[string]string{
		`{}`:                                 "no setting",
		`{"max_bytes":50}`:                   "at least 1 MiB",
		`{"remove_registry":"a.example"}`:    "is not mirrored",
		`{"add_registry":{"name":"alpine"}}`: "HOST or HOST:PORT",
		`{"add_registry":{"name":"https://a.example"}}`:                       "HOST or HOST:PORT",
		`{"add_registry":{"name":"a.example","url":"https://u:p@a.example"}}`: "without a login",
		`{"add_registry":{"name":"a.example","username":"bot"}}`:              "both a user name and a password",
		`{"add_registry":{"name":"a.example","ca_pem":"text"}}`:               "PEM format",
	} {
		b.answer("ada", update, request, want)
	}
	b.answer("ada", update, `{"enabled":false,"max_bytes":2000000}`, "docker.io")
	b.answer("ada", update, `{"add_registry":{"name":"a.example:5000"}}`, "https://a.example:5000", "docker.io")
	b.answer("ada", "AdminService/ListAudit", `{}`, "image.mirror", "enabled: false, limit: 2000000 bytes; a.example:5000 at")
}
