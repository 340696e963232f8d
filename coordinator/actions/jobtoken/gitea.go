package jobtoken

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// Actions are written for GitHub's API. This file translates where Gitea's differs.

type object = map[string]any

func (c call) onGitea() bool { return c.account.forge.Kind == string(forge.Gitea) }

// giteaRequest returns Gitea's path and query for a request that has passed its guards, and adapts the fields.
func (c call) giteaRequest(rt route, path string) (_, query string, err error) {
	values := c.URL.Query()
	if values.Has("per_page") {
		values.Set("limit", values.Get("per_page"))
	}
	if len(values) > 0 {
		query = "?" + values.Encode()
	}
	switch rt.path {
	case assetRoute:
		var r listedRelease
		r, err = c.releaseOfAsset(c.PathValue("id"))
		path = fmt.Sprintf("/releases/%d/assets/%s", r.ID, c.PathValue("id"))
	case "/commits/{ref}":
		path = "/git" + path
	case "/commits/{sha}/pulls":
		path = strings.TrimSuffix(path, "s")
	case "/git/ref/{ref...}", "/git/matching-refs/{ref...}":
		_, ref, _ := strings.Cut(strings.TrimPrefix(path, "/git/"), "/")
		path = "/git/refs/" + ref
	case "/issues/{id}/labels/{label}":
		path, err = c.labelPath(path)
	case "/releases":
		if string(c.fields["generate_release_notes"]) == "true" {
			var notes string
			notes, err = c.releaseNotes()
			c.fields["body"], _ = json.Marshal(strings.TrimSpace(c.text("body") + "\n\n" + notes)) // a string always encodes
		}
	}
	return path, query, err
}

// labelPath replaces the name of a label with its ID.
func (c call) labelPath(path string) (string, error) {
	var labels []struct {
		ID   json.Number
		Name string
	}
	list := "/issues/" + c.PathValue("id") + "/labels"
	err := c.s.lookUp(c.request, c.account, list, &labels)
	for _, label := range labels {
		if strings.EqualFold(label.Name, c.PathValue("label")) {
			return list + "/" + label.ID.String(), nil
		}
	}
	return path, err
}

// githubAnswer returns Gitea's answer as GitHub would give it.
func (c call) githubAnswer(rt route, status int, data []byte) (int, []byte) {
	var answer any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if decoder.Decode(&answer) != nil {
		return status, data
	}
	list, isList := answer.([]any)
	if !isList {
		list = []any{answer}
	}
	wantsList := rt.path == "/commits/{sha}/pulls" || rt.path == "/git/matching-refs/{ref...}"
	switch {
	case wantsList && status == http.StatusNotFound:
		return http.StatusOK, []byte("[]")
	case rt.path == "/releases" && status == http.StatusConflict:
		const exists = `{"message":"Validation Failed","errors":[{"resource":"Release","code":"already_exists","field":"tag_name"}]}`
		return http.StatusUnprocessableEntity, []byte(exists)
	case status >= http.StatusMultipleChoices:
		return status, data
	case wantsList:
		answer = list
	case rt.path == "/git/ref/{ref...}": // Gitea lists all refs with that prefix
		i := slices.IndexFunc(list, func(item any) bool {
			ref, _ := item.(object)
			return ref["ref"] == "refs/"+c.PathValue("ref")
		})
		if i < 0 {
			return http.StatusNotFound, []byte(`{"message":"Not Found"}`)
		}
		answer = list[i]
	}
	translateMembers(answer)
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(answer) // it was decoded from JSON
	return status, bytes.TrimSpace(out.Bytes())
}

var fileStatuses = map[string]string{"changed": "modified", "deleted": "removed"}

func translateMembers(value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			translateMembers(item)
		}
	case object:
		status, _ := v["status"].(string)
		if v["filename"] != nil && fileStatuses[status] != "" {
			v["status"] = fileStatuses[status]
		}
		if v["context"] != nil && status != "" { // a commit status
			v["state"] = status
		}
		if address, ok := v["upload_url"].(string); ok && !strings.Contains(address, "{") {
			v["upload_url"] = address + "{?name,label}"
		}
		for _, member := range v {
			translateMembers(member)
		}
	}
}
