package configdiff

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func approvedOf(c service.Config, content string) string {
	r := &service.Release{File: service.File{Contents: map[string][]byte{"f": []byte(content)}}}
	return fmt.Sprint(Approved(r, &service.Deployment{Config: c}))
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
