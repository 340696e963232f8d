package workflowcmd

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

const workflowPath = ".slipway/workflow.yaml"

// initOptions are the flags of `slipway init`.
type initOptions struct{ force, workflowOnly, noCompose bool }

// InitCommand returns `slipway init`.
func InitCommand(env *cli.Env) *cobra.Command {
	var o initOptions
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create the workflow, service file and Dockerfile of this project",
		Long: `Create .slipway/workflow.yaml, which tests the project in this directory, with triggers for
pushes and pull requests and caches for its dependencies. It recognizes Go, Node (npm, Yarn,
pnpm, Bun), Python (pip, uv, Poetry), Ruby, PHP, Rust, Java (Maven, Gradle) and make.
A step gets "workspace: incremental" if git ignores the directory that its tool builds into.

If the project has GitHub Actions workflows, say which of their jobs run, are held back or fail,
and print the command that links them. If a pull request or a push of a new branch starts a job
that can run here, only --workflow-only creates another workflow.

For a project that can be deployed, also create .slipway/service.yaml from its Dockerfile
and Procfile. A static site or a Go, Node, Bun, Python, Ruby, PHP, Java or Rust service without
a Dockerfile gets one, with a .dockerignore.

Beside a compose.yaml, create a service file for each of its services instead, and list the
keys that were not carried over. Values from files that git ignores become secrets, as do
the passwords that the command recognizes elsewhere.

The command keeps the files that exist, and prints what it chose. If it cannot create a service,
it says why, and still creates the workflow.`,
		Example: `  slipway init
  slipway try
  slipway up`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return initProject(cmd.Context(), env, o) },
	}
	cmd.Flags().BoolVar(&o.force, "force", false, "replace the files in .slipway directories; the project's Dockerfile is never replaced")
	cmd.Flags().BoolVar(&o.workflowOnly, "workflow-only", false, "create only the workflow, also beside GitHub Actions workflows")
	cmd.Flags().BoolVar(&o.noCompose, "no-compose", false, "ignore the Compose file")
	return cmd
}

// initResult is the output of `slipway init`.
type initResult struct {
	Written  []starterFile `json:"written"`
	Kept     []string      `json:"kept"`
	Warnings []string      `json:"warnings,omitempty"`
	// Refusal says why there is no service file.
	Refusal string         `json:"refusal,omitempty"`
	Compose *composeResult `json:"compose,omitempty"`
	existingCI
	// Run has the one command that runs the tests.
	Run []string `json:"run"`
	// Runner is a released field. It is never set, because that command builds the runner.
	Runner string `json:"runner,omitempty"`

	force bool
	// adopted has the GitHub Actions workflows that take the place of a generated one.
	adopted forecasts
}

type starterFile struct {
	Path  string   `json:"path"`
	Notes []string `json:"notes"`

	text, summary string
}

// add plans to write a file unless it must be kept, and reports whether it will.
func (r *initResult) add(f starterFile) bool {
	if exists(f.Path) && (!r.force || !strings.Contains("/"+f.Path, "/.slipway/")) {
		r.Kept = append(r.Kept, f.Path)
		return false
	}
	f.Notes = append([]string{}, f.Notes...) // never null in JSON
	r.Written = append(r.Written, f)
	return true
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func initProject(ctx context.Context, env *cli.Env, o initOptions) error {
	workflow := starterFile{Path: workflowIn(".")}
	prefix, outsideGit := worktree.Git(ctx, ".", "rev-parse", "--show-prefix")
	found, err := inspect(ctx, o.force)
	if err != nil {
		return err
	}
	result := &initResult{Written: []starterFile{}, Kept: []string{}, Run: []string{"slipway try"}, force: o.force}
	dir := strings.TrimSuffix(prefix, "/")
	branch := defaultBranch(ctx)
	tested := workflow.fillWorkflow(found.tests, path.Join(dir, found.testsDir), branch, ignoredInClones(ctx))
	result.existingCI = findCI(ctx, env, dir)
	if !o.workflowOnly && !exists(workflow.Path) {
		result.adopted = result.triedFor(branch)
	}
	gated := false
	if len(result.adopted) == 0 {
		// An earlier init may have written the workflow, and refused the services that it would have guarded.
		old, _ := os.ReadFile(workflow.Path) // it need not exist
		current := result.add(workflow) || string(old) == workflow.text
		gated = current && tested
	}
	if outsideGit != nil {
		result.Run[0] = "git init && " + result.Run[0]
	}
	var servicesErr error
	if !o.workflowOnly {
		servicesErr = result.addServicesOrRefuse(ctx, o, found, gated)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	nothingNew := len(result.Written) == 0 && len(result.adopted) == 0
	if servicesErr != nil && nothingNew {
		result.printExisting(env)
		return servicesErr
	}
	result.warnOfIgnored(ctx)
	for _, warning := range result.Warnings {
		fmt.Fprintln(env.Err, "warning:", warning)
	}
	if servicesErr != nil {
		fmt.Fprintln(env.Err, "warning: wrote no service file: "+result.Refusal)
	} else if result.Refusal != "" && !env.Quiet {
		fmt.Fprintln(env.Err, "note: wrote no service file, because "+result.Refusal)
	}
	if !o.workflowOnly && project.HasMisnamedService(os.DirFS(".")) && !env.Quiet {
		fmt.Fprintf(env.Err, "note: `slipway up` and pushes read only %s; rename %s to use it\n", spec.ServicePath, project.MisnamedService)
	}
	if nothingNew {
		result.printExisting(env)
		return cli.Usagef("%s already exists; edit it, and check it with `slipway lint`", filepath.FromSlash(workflow.Path))
	}
	if err := result.write(); err != nil {
		return err
	}
	if dir != "" && result.Link == "" && !env.Quiet {
		fmt.Fprintf(env.Err, "note: for triggers, link this directory with `slipway repo link URL --path %s`\n", dir)
	}
	var paths []string
	for _, f := range result.Written {
		paths = append(paths, f.Path)
	}
	return env.PrintValue(result, strings.Join(paths, "\n"), func() error {
		text := result.String() + "check it with: slipway lint"
		text += "\nrun it with:   " + result.Run[0]
		if result.Link != "" {
			text += "\nlink it with:  " + result.Link
		}
		if !o.workflowOnly && result.Refusal == "" {
			text += "\ndeploy it:     slipway up"
		}
		return env.Line("%s", text)()
	})
}

// printExisting describes the project's CI when the command fails, because that does not depend on the failure.
func (r *initResult) printExisting(env *cli.Env) {
	if env.Quiet {
		return
	}
	fmt.Fprint(env.Err, r.summary())
	if r.Link != "" {
		fmt.Fprintln(env.Err, "link it with: "+r.Link)
	}
}

// warnOfIgnored names the planned files that git ignores. A pattern for a binary can match the directory of its service.
func (r *initResult) warnOfIgnored(ctx context.Context) {
	for _, f := range r.Written {
		_, err := worktree.Git(ctx, ".", "check-ignore", "--quiet", "--", f.Path) // it fails unless git ignores the file
		if err == nil {
			r.Warnings = append(r.Warnings, fmt.Sprintf("git ignores %s, so it is neither uploaded nor pushed; run `git add --force %[1]s`", f.Path))
		}
	}
}

// ignoredInClones returns a function that reports whether a .gitignore covers the contents of a directory of the repository.
// The user's own patterns do not count, because an agent's checkout lacks them.
func ignoredInClones(ctx context.Context) func(dir string) bool {
	return func(dir string) bool {
		top, err := worktree.Git(ctx, ".", "rev-parse", "--show-toplevel")
		if err != nil {
			return false
		}
		match, err := worktree.Git(ctx, top, "-c", "core.excludesFile=", "check-ignore", "--verbose", "--", "./"+path.Join(dir, "file"))
		return err == nil && ignoringPattern.MatchString(match)
	}
}

// ignoringPattern matches git's SOURCE:LINE:PATTERN for a pattern of a .gitignore that is not negated. Git quotes an unusual SOURCE.
var ignoringPattern = regexp.MustCompile(`^([^:]*/)?\.gitignore"?:\d+:[^!]`)

// workflowIn returns the path of a directory's workflow.
func workflowIn(dir string) string {
	file := path.Join(dir, workflowPath)
	other := strings.TrimSuffix(file, ".yaml") + ".yml"
	if exists(other) && !exists(file) {
		return other // two files would define the same workflow
	}
	return file
}

// inspect examines the files of the working directory that a build would receive.
// It honors the service file, unless that will be replaced.
func inspect(ctx context.Context, replace bool) (*inspection, error) {
	dir, err := worktree.Open(ctx)
	if err != nil { // the workflow needs no git
		unlisted := &project.Project{Unbuildable: "the files cannot be listed: " + err.Error()}
		tests := project.Inspect(os.DirFS("."), walkFiles(), nil, project.Options{})
		return &inspection{Project: unlisted, tests: tests}, ctx.Err()
	}
	source, err := dir.Source(ctx, false)
	if err != nil {
		return nil, err
	}
	var own *service.File
	if text, err := os.ReadFile(spec.ServicePath); err == nil && !replace {
		own, _ = spec.ParseService(text, spec.Options{File: path.Join(dir.Path, spec.ServicePath)}) // `slipway lint` reports errors
	}
	top := dir.Path
	if own != nil && own.Build != nil {
		top = path.Join(top, own.Build.Context)
	}
	options := project.OptionsOf(own, dir.Path, top)
	options.Siblings = project.Siblings(os.DirFS(dir.Root), source.Files, top)
	files := dir.Below(source.Files, top)
	dockerfile := cmp.Or(options.Build.Dockerfile, "Dockerfile")
	full := filepath.Join(dir.Root, top, dockerfile)
	if !exists(full) {
		options.Build.Dockerfile = ""
	} else if !slices.Contains(files, dockerfile) {
		files = append(files, dockerfile) // git ignores it, but it must not be replaced
	}
	found := project.Inspect(project.ContextFS(os.DirFS(dir.Root), top), files, dir.Below(source.Tracked, top), options)
	place, err := filepath.Rel(filepath.Join(dir.Root, dir.Path), full)
	result := &inspection{Project: found, dockerfilePath: filepath.ToSlash(place), ownContext: top == dir.Path, tests: found}
	if options.Home != "" { // a member of a workspace installs at its top
		result.testsDir = own.Build.Context
	} else if !result.ownContext {
		result.tests = project.Inspect(os.DirFS("."), dir.Below(source.Files, dir.Path), nil, project.Options{})
	}
	return result, err
}

// walkFiles lists the readable files of the working directory without git, leaving out installed dependencies.
func walkFiles() (files []string) {
	_ = fs.WalkDir(os.DirFS("."), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || slices.Contains([]string{".git", ".venv", "node_modules"}, entry.Name()) && entry.IsDir():
			return fs.SkipDir
		case !entry.IsDir():
			files = append(files, name)
		}
		return nil
	})
	return files
}

// inspection is the project of the working directory's build context.
type inspection struct {
	*project.Project
	dockerfilePath string // where the build reads the Dockerfile
	ownContext     bool   // the context is the working directory

	// tests is the project that the workflow tests. testsDir is its path from the working directory.
	tests    *project.Project
	testsDir string
}

// addServicesOrRefuse is addServices, except that an error withdraws what it has planned and becomes the Refusal.
// The tests do not depend on the services, so their workflow stays.
func (r *initResult) addServicesOrRefuse(ctx context.Context, o initOptions, found *inspection, gated bool) error {
	before := *r
	err := r.addServices(ctx, o, found, gated)
	if err != nil {
		*r = before
		r.Refusal = err.Error()
	}
	return err
}

// addServices plans the files of the Compose project or of the directory's one service, or records why there are none.
func (r *initResult) addServices(ctx context.Context, o initOptions, found *inspection, gated bool) error {
	if !o.noCompose {
		converted, err := r.addCompose(ctx, found, gated)
		if converted || err != nil {
			return err
		}
	}
	r.Warnings = append(r.Warnings, found.Warnings...)
	switch {
	case found.Unbuildable != "":
		r.Refusal = "there is no Dockerfile and " + found.Unbuildable
	case found.MissingLockFile() != "":
		r.Refusal = fmt.Sprintf("%s copies %s, which does not exist or which git ignores; correct the Dockerfile, "+
			"or delete it to get a generated one", found.Dockerfile, found.MissingLockFile())
	default:
		return r.addService(found, gated)
	}
	return nil
}

// addService plans the service file, and the Dockerfile if the project has none. With
// gated, the workflow's tests guard the releases.
func (r *initResult) addService(p *inspection, gated bool) error {
	file := spec.ServicePath
	if !r.force && !exists(file) && project.HasMisnamedService(os.DirFS(".")) {
		file = project.MisnamedService // a generated file would take its place
	}
	if text, err := os.ReadFile(file); err == nil && !r.force && !spec.HasBuild(text) {
		r.Kept = append(r.Kept, file) // its image comes from elsewhere
		return nil
	}
	if recipe := p.Recipe; recipe != nil {
		if strings.HasPrefix(p.dockerfilePath, "../") {
			return cli.Usagef("cannot write %s, which other services would share; in %s, set build.dockerfile to the path "+
				"from the context to a Dockerfile in this directory", p.dockerfilePath, file)
		}
		ignore := ".dockerignore"
		if !p.ownContext {
			ignore = p.dockerfilePath + ignore
		}
		r.add(starterFile{Path: p.dockerfilePath, text: recipe.Dockerfile, Notes: recipe.Notes})
		r.add(starterFile{Path: ignore, text: recipe.Dockerignore, Notes: recipe.IgnoreNotes})
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	opt := project.ServiceOptions{Name: project.Name(filepath.Base(dir))}
	s, err := p.Service(opt)
	if err != nil {
		return err
	}
	if s.Port == 0 {
		s.Notes = append(s.Notes, "no port was found, so the service is a worker without a URL; set deploy.port if it serves requests")
	}
	planned := starterFile{Path: file, text: s.Text, summary: "service " + opt.Name, Notes: slices.Concat(s.Notes, s.SetUp)}
	written := r.add(r.withGate(planned, gated))
	if written && p.Recipe == nil { // a recipe has this warning itself
		r.warnOfSQLite(p.Project)
	}
	return nil
}

func (r *initResult) warnOfSQLite(p *project.Project) {
	user := p.SQLiteUser()
	if user != "" {
		r.Warnings = append(r.Warnings, fmt.Sprintf(project.SQLiteWarning, user))
	}
}

const releaseLine = "\nrelease: workflow # only a commit that passes this workflow becomes a release"

// withGate makes a service's releases wait for the workflow beside its file, or notes that they do not.
// Every service file that builds the project's source passes through it.
func (r *initResult) withGate(f starterFile, tested bool) starterFile {
	switch {
	case tested:
		f.text = strings.Replace(f.text, "\ndeploy:", releaseLine+"\ndeploy:", 1)
	case len(r.adopted) > 0:
		f.Notes = append(f.Notes, "releases do not wait for tests; require the workflow that runs them"+
			" for merges, or build the image in it and set `release` in place of `build`")
	default:
		f.Notes = append(f.Notes, "releases do not wait for tests; `release: WORKFLOW` makes them")
	}
	return f
}

func (r *initResult) write() error {
	for _, f := range r.Written {
		if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
			return fmt.Errorf("cannot write %s: %w", f.Path, err)
		}
		if err := localfile.Write(f.Path, []byte(f.text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func (r *initResult) String() string {
	var b strings.Builder
	b.WriteString(r.summary())
	if len(r.adopted) > 0 {
		fmt.Fprintf(&b, "wrote no workflow, because a pull request or a push of a new branch starts %s\n"+
			"  - if that does not run your tests, `slipway init --workflow-only` writes a workflow for them\n", r.adopted.names())
	}
	for _, f := range r.Written {
		fmt.Fprintln(&b, strings.TrimSuffix("wrote "+filepath.FromSlash(f.Path)+" ("+f.summary+")", " ()"))
		for _, note := range f.Notes {
			fmt.Fprintln(&b, "  - "+note)
		}
	}
	for _, path := range r.Kept {
		fmt.Fprintln(&b, "kept "+filepath.FromSlash(path))
	}
	if r.Compose != nil {
		b.WriteString(r.Compose.String())
	}
	return b.String()
}

// defaultBranch returns the short name of the default branch, else of the current one.
func defaultBranch(ctx context.Context) string {
	ref := (&worktree.Tree{Root: "."}).DefaultBranch(ctx)
	if ref == "" {
		ref, _ = worktree.Git(ctx, ".", "symbolic-ref", "--quiet", "HEAD") // empty outside of git
	}
	return cmp.Or(strings.TrimPrefix(strings.TrimPrefix(ref, "refs/remotes/origin/"), "refs/heads/"), "main")
}
