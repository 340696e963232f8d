package logship

import (
	"bytes"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func TestReportsAreMaskedUnderEveryName(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	dir := workspace(t, map[string]string{"out/junit.xml": "<a>secret</a>", "out/app": "secret", "note.txt": "secret"})
	specs := []ci.ArtifactSpec{
		{Paths: []string{"out/"}},
		{Name: ci.ReportJUnit.ArtifactName(), Paths: []string{"out/*.xml"}},
		{Name: ci.ReportText.ArtifactName(), Paths: []string{"note.txt"}},
	}
	mask := func(data []byte, isXML bool) ([]byte, bool) {
		return bytes.ReplaceAll(data, []byte("secret"), []byte("***")), isXML
	}
	list, err := newShipper(t, b).Artifacts(t.Context(), testPath, dir, specs, mask, t.Errorf)
	if err != nil {
		t.Fatal(err)
	}
	m, err := logpath.ReadManifest(bytes.NewReader(get(t, b, testPath.Manifest())), logpath.ArtifactDigest(list))
	if err != nil || len(m.Files) != 4 {
		t.Fatalf("manifest %+v: %v", m, err)
	}
	for _, f := range m.Files {
		data := get(t, b, testPath.Artifact(f.Path))
		unmasked := bytes.Contains(data, []byte("secret"))
		if unmasked != (f.Path == "out/app") || f.Masked != strings.HasSuffix(f.Path, ".xml") || f.Size != int64(len(data)) {
			t.Errorf("%+v holds %q", f, data)
		}
	}
}
