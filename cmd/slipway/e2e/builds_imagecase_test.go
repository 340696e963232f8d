//go:build e2e

package e2e

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// imageCase generates a build context whose instructions change files in ways that sizes and times do not reveal.
// All files have one size, and the few paths (d0/f0 to d3/f5) make instructions collide.
type imageCase struct {
	*rand.Rand
	t *testing.T
}

const (
	caseDirs  = 4
	caseFiles = 6
	caseTime  = 1_600_000_000
)

func (c imageCase) oneOf(choices ...string) string { return choices[c.IntN(len(choices))] }
func (c imageCase) content() string                { return fmt.Sprintf("%08x", c.Uint32()) }
func (c imageCase) dir() string                    { return fmt.Sprint("d", c.IntN(caseDirs)) }
func (c imageCase) file() string                   { return fmt.Sprint(c.dir(), "/f", c.IntN(caseFiles)) }

func (c imageCase) owner() string { return c.oneOf("1:2", "1000:1000", "65534:65534", "0:65535") }

func casePaths() (paths []string) {
	for i := range caseDirs * caseFiles {
		paths = append(paths, fmt.Sprintf("d%d/f%d", i/caseFiles, i%caseFiles))
	}
	return paths
}

// sources returns the context without its Dockerfile. Each call gives the same names and sizes with other contents.
func (c imageCase) sources() map[string]string {
	files := map[string]string{"first.tar": c.archive(1), "second.tar": c.archive(2)}
	for _, name := range casePaths() {
		files["src/"+name] = c.content() + "\n"
	}
	return files
}

// archive returns a tar file with fixed times that has every nth path.
func (c imageCase) archive(nth int) string {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	add := func(h tar.Header, content string) {
		h.ModTime = time.Unix(caseTime, 0)
		h.Size = int64(len(content))
		headerErr := w.WriteHeader(&h)
		_, err := w.Write([]byte(content))
		if headerErr != nil || err != nil {
			c.t.Fatal(errors.Join(headerErr, err))
		}
	}
	for i, name := range casePaths() {
		if i%nth == 0 {
			add(tar.Header{Name: name, Mode: 0o644}, c.content()+"\n")
		}
	}
	add(tar.Header{Name: "owned", Mode: 0o4750, Uid: 1000, Gid: 65534}, c.content())
	add(tar.Header{Name: "hard", Mode: 0o4750, Uid: 1000, Gid: 65534, Typeflag: tar.TypeLink, Linkname: "owned"}, "")
	add(tar.Header{Name: "soft", Mode: 0o777, Typeflag: tar.TypeSymlink, Linkname: c.file()}, "")
	err := w.Close()
	if err != nil {
		c.t.Fatal(err)
	}
	return data.String()
}

// command returns a shell command. It may fail, as on a deleted file, but then does so on every engine.
func (c imageCase) command() string {
	return strings.NewReplacer(
		"FILE", c.file(), "OTHER", c.file(), "DIR", c.dir(), "TEXT", c.content(), "OWNER", c.owner(),
		"MODE", c.oneOf("600", "755", "4755", "2750", "1777"), "TIME", fmt.Sprint("@", caseTime),
	).Replace(c.oneOf(
		"cp -p OTHER FILE",
		"mv OTHER FILE",
		"touch -r FILE time && echo TEXT >FILE && touch -r time FILE",
		"echo TEXT >FILE && touch -d TIME FILE",
		"rm FILE",
		"rm -r DIR",
		"rm -rf DIR && mkdir DIR && echo TEXT >DIR/f0 && touch -d TIME DIR/f0 DIR",
		"rm -rf moved && mv DIR moved",
		"ln -sfn OTHER soft && touch -h -d TIME soft",
		"ln -f OTHER FILE",
		"chmod MODE FILE",
		"chmod MODE DIR",
		"chown OWNER FILE",
		"chown -R OWNER DIR",
		"rm -rf shape && mkdir -p shape/empty && echo TEXT >shape/TEXT",
		"rm -rf shape && echo TEXT >shape",
		"rm -rf shape && ln -s DIR shape",
	))
}

func (c imageCase) run() string {
	text := "RUN cd /w"
	for range 3 + c.IntN(5) {
		text += "; " + c.command()
	}
	return text + "; true"
}

// dockerfile returns a Dockerfile with each kind of instruction, in random order. Its last instruction writes the
// checksums of the files, as the build sees them, to /sums.
func (c imageCase) dockerfile() string {
	changes := []string{
		"ADD second.tar /w/",
		"COPY src/" + c.file() + " /w/" + c.file(),
		"COPY --chown=" + c.owner() + " src/" + c.file() + " /w/" + c.file(),
		"COPY --from=other /w/" + c.dir() + " /w/" + c.dir(),
		"COPY src/" + c.dir() + " /w/src/" + c.dir(),
		c.run(), c.run(), c.run(),
	}
	c.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	split := c.IntN(len(changes))
	lines := []string{
		"FROM scratch AS base", "COPY busybox /bin/", `RUN ["/bin/busybox", "--install", "-s", "/bin"]`, "ADD first.tar /w/",
		// No directory stays empty: in a user namespace, Docker's classic builder fails after a COPY that changes nothing.
		"FROM base AS other", c.run() + "; for d in d0 d1 d2 d3; do mkdir -p $d; touch $d/kept; done",
		"FROM base AS middle", "COPY src /w/src",
	}
	lines = append(lines, changes[:split]...)
	lines = append(lines, "FROM middle")
	lines = append(lines, changes[split:]...)
	return strings.Join(lines, "\n") + "\nRUN find /w -type f | sort | xargs sha256sum >/sums\n"
}
