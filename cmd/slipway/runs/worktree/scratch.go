package worktree

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// scratch is a temporary repository that borrows the objects of the user's. New objects and indexes go there,
// so that a snapshot leaves the user's repository as it was.
type scratch struct {
	dir     string
	config  string // selects the object format
	indexes int
	files   []*os.File
}

func newScratch(sha256 bool) (*scratch, error) {
	dir, err := os.MkdirTemp("", "slipway-snapshot-")
	if err != nil {
		return nil, err
	}
	s := &scratch{dir: dir, config: "[core]\n\trepositoryformatversion = 0\n"}
	if sha256 {
		s.config = "[core]\n\trepositoryformatversion = 1\n[extensions]\n\tobjectformat = sha256\n"
	}
	err = errors.Join(
		os.MkdirAll(s.path("objects", "info"), 0o700), os.Mkdir(s.path("refs"), 0o700), os.Mkdir(s.path("work"), 0o700),
		os.WriteFile(s.path("HEAD"), []byte("ref: refs/heads/main\n"), 0o600), os.WriteFile(s.path("config"), []byte(s.config), 0o600),
	)
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *scratch) close() {
	for _, file := range s.files {
		_ = file.Close() // its content is no longer needed
	}
	_ = os.RemoveAll(s.dir)
}

// newFile returns an empty file that stays open until the repository is closed.
func (s *scratch) newFile() (*os.File, error) {
	file, err := os.CreateTemp(s.dir, "file-")
	if err == nil {
		s.files = append(s.files, file)
	}
	return file, err
}

func (s *scratch) path(names ...string) string {
	return filepath.Join(append([]string{s.dir}, names...)...)
}

// newIndex returns the path of an index that does not exist yet.
func (s *scratch) newIndex() string {
	s.indexes++
	return s.path(fmt.Sprint("index-", s.indexes))
}

// borrow makes the objects of a directory readable.
func (s *scratch) borrow(objects string) error {
	file, err := os.OpenFile(s.path("objects", "info", "alternates"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(objects + "\n")
	return errors.Join(err, file.Close())
}

// gitRunner runs git in one repository.
type gitRunner struct {
	dir     string
	env     []string
	options []string
}

// repositoryVariables are those with which a hook points git at the repository that runs it.
var repositoryVariables = []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY"}

// usersGit returns git as the user has configured it for a work tree. Only the outermost work tree keeps the repositoryVariables.
func usersGit(root string, outermost bool) gitRunner {
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !outermost && slices.Contains(repositoryVariables, name)
	})
	return gitRunner{dir: root, env: append(env, "GIT_NO_REPLACE_OBJECTS=1")}
}

// receiving returns the user's git, but with the scratch repository's objects, and without hooks.
func (s *scratch) receiving(users gitRunner) gitRunner {
	users.options = []string{"-c", "core.splitIndex=false", "-c", "core.hooksPath=" + s.path("hooks")}
	return users.with("GIT_OBJECT_DIRECTORY=" + s.path("objects"))
}

// agentsGit returns git as a checkout on an agent has it: without the user's filters, attributes and line endings.
func (s *scratch) agentsGit() gitRunner {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "GIT_") && !strings.HasPrefix(v, "GIT_EXEC_PATH=") })
	return gitRunner{
		dir:     s.path("work"),
		env:     append(env, "GIT_DIR="+s.dir, "GIT_WORK_TREE=.", "GIT_FLUSH=0", "GIT_CONFIG_NOSYSTEM=1", "GIT_ATTR_NOSYSTEM=1", "GIT_CONFIG_GLOBAL="+os.DevNull),
		options: []string{"-c", "core.eol=lf", "-c", "core.attributesFile=" + s.path("no-attributes"), "-c", "core.protectNTFS=false"},
	}
}

func (g gitRunner) with(variable string) gitRunner {
	g.env = append(slices.Clip(g.env), variable)
	return g
}

func (g gitRunner) withIndex(index string) gitRunner { return g.with("GIT_INDEX_FILE=" + index) }

// run returns what git has printed, without the last newline.
func (g gitRunner) run(ctx context.Context, input string, args ...string) (string, error) {
	var out strings.Builder
	err := g.stream(ctx, input, &out, args...)
	if err != nil {
		return "", err
	}
	return strings.TrimSuffix(out.String(), "\n"), nil
}

func (g gitRunner) stream(ctx context.Context, input string, out io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, "git", slices.Concat(g.options, args)...)
	cmd.Dir, cmd.Env = g.dir, g.with("LC_ALL=C").env
	var problems strings.Builder
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), out, &problems
	err := cmd.Run()
	if err != nil {
		return fmt.Errorf("git %s: %s: %w", args[0], strings.TrimSpace(problems.String()), err)
	}
	return nil
}

// records splits the output of a command with -z.
func records(out string) []string {
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 })
}
