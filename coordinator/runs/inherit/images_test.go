package inherit

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestImages(t *testing.T) {
	for name, c := range map[string]struct {
		step   string
		change func(*ci.Run)
		want   string
	}{
		"not from a parallel step":   {"lint", func(*ci.Run) {}, "app=install base=install"},
		"parallel writers, in order": {"test", func(*ci.Run) {}, "app=build base=install"},
		"a removed name":             {"test", func(r *ci.Run) { r.Step("build").Last().Images[0].ID = "" }, "app= base=install"},
		"a skipped writer":           {"test", func(r *ci.Run) { r.Step("build").State = ci.StepSkipped }, "app=lint base=install"},
		"a failed writer":            {"report", func(r *ci.Run) { r.Step("build").State = ci.StepFailed }, "app=build base=install"},
		"a retry after the step": {"test", func(r *ci.Run) {
			r.Step("build").Attempts = append(r.Step("build").Attempts, &ci.Attempt{Fence: 45, Images: []ci.ImageResult{{Name: "app", ID: "again"}}})
		}, "app=build base=install"},
		"a GitHub Actions job": {"test", func(r *ci.Run) { r.Workflow.Step("test").Actions = &ci.ActionsStep{} }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := diamond()
			for i := range r.Workflow.Steps {
				r.Workflow.Steps[i].Docker = ci.DockerPrivate
			}
			for _, step := range []string{"install", "lint", "build"} {
				r.Step(step).Last().Images = []ci.ImageResult{{Name: "app", ID: step}}
			}
			install := r.Step("install").Last()
			install.Images = append(install.Images, ci.ImageResult{Name: "base", ID: "install"})
			c.change(r)
			var got []string
			for _, image := range Of(r, r.Workflow.Step(c.step), r.Step(c.step).Last()).Images {
				got = append(got, image.Result.Name+"="+image.Result.ID)
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestImagesPreventReuse(t *testing.T) {
	w := &ci.Workflow{Steps: []ci.Step{{ID: "build", Docker: ci.DockerPrivate}, {ID: "test", Needs: []string{"build"}, Docker: ci.DockerPrivate}}}
	built := &ci.Attempt{Images: []ci.ImageResult{{Name: "app", ID: "id"}}}
	pulled := &ci.Attempt{Images: []ci.ImageResult{{Name: "redis", ID: "id", Pulled: "redis@digest"}}}
	if !LeavesImages(w, 0, built) || LeavesImages(w, 0, pulled) || LeavesImages(w, 1, built) {
		t.Error("only an image that was built for a later step prevents reuse")
	}
	r := &ci.Run{Workflow: w, Steps: []*ci.StepRun{{ID: "build", State: ci.StepPassed}, {ID: "test"}}}
	pushed := &ci.Attempt{Images: []ci.ImageResult{{Name: "app", Pushed: "app@digest"}}}
	if !LeavesImages(w, 0, pushed) {
		t.Error("a step that has pushed and removed an image may be reused")
	}
	const refusal = "it starts with the image app of step build"
	for left, want := range map[*ci.Attempt]string{built: refusal, pushed: refusal, pulled: ""} {
		r.Steps[0].Attempts = []*ci.Attempt{left}
		got := ImageInput(r, &w.Steps[1])
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestImagesStayOnTheirPlatform(t *testing.T) {
	socket := func(id string, needs ...string) ci.Step {
		return ci.Step{ID: id, Needs: needs, Docker: ci.DockerPrivate}
	}
	passed := func(id, platform string, images ...ci.ImageResult) *ci.StepRun {
		return &ci.StepRun{ID: id, State: ci.StepPassed, Attempts: []*ci.Attempt{{Agent: "a", Platform: platform, Images: images}}}
	}
	r := &ci.Run{
		Workflow: &ci.Workflow{Steps: []ci.Step{socket("arm"), socket("x86"), socket("test", "arm", "x86")}},
		Steps: []*ci.StepRun{
			passed("arm", "linux/arm64", ci.ImageResult{Name: "app", ID: "arm"}),
			passed("x86", "", ci.ImageResult{Name: "app", ID: "x86"}, ci.ImageResult{Name: "tool", ID: "x86"},
				ci.ImageResult{Name: "redis", ID: "x86", Pulled: "redis@digest"}, ci.ImageResult{Name: "api", ID: "x86", Pushed: "api@digest"}),
			{ID: "test"},
		},
	}
	for platform, want := range map[string]string{
		"linux/amd64": "app=x86() tool=x86() redis=x86() api=x86()",
		"linux/arm64": "app=arm() tool=x86(linux/amd64) api=()",
	} {
		t.Run(platform, func(t *testing.T) {
			var got []string
			for _, image := range Of(r, &r.Workflow.Steps[2], &ci.Attempt{Agent: "b", Platform: platform}).Images {
				got = append(got, image.Result.Name+"="+image.Result.ID+"("+image.Foreign+")")
			}
			if strings.Join(got, " ") != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestReleaseImage(t *testing.T) {
	for name, c := range map[string]struct {
		left       ci.ImageResult
		step, want string
	}{
		"built":              {ci.ImageResult{Name: "app:latest", ID: "id"}, "test", "id"},
		"pushed":             {ci.ImageResult{Name: "app:latest", ID: "id", Pushed: "app@digest"}, "test", "app@digest"},
		"pushed and removed": {ci.ImageResult{Name: "app:latest", Pushed: "app@digest"}, "test", "app@digest"},
		"only pulled":        {ci.ImageResult{Name: "app:latest", ID: "id", Pulled: "app@digest"}, "test", "app"},
		"another name":       {ci.ImageResult{Name: "app:1", ID: "id"}, "test", "app"},
		"a parallel step":    {ci.ImageResult{Name: "app:latest", ID: "id"}, "lint", "app"},
		"the whole run":      {ci.ImageResult{Name: "app:latest", ID: "id"}, "", "id"},
		"lost":               {ci.ImageResult{Name: "app:latest", Lost: true}, "test", ""},
	} {
		r := diamond()
		r.Step("build").Last().Images = []ci.ImageResult{c.left}
		got, err := ReleaseImage(r, c.step, "app")
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, c.want)
		}
	}
}
