package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// compilePrefix starts the name of a variant in the table of costs.
const compilePrefix = "compile/"

// linkShare is the cost of linking a package, relative to compiling it.
const linkShare = 0.015

// variant is a way to compile the tests. Each has its own entries in the build cache.
type variant struct {
	name  string
	flags []string
	env   []string
}

var (
	plainBuild = variant{name: "plain"}
	raceBuild  = variant{name: "race", flags: []string{"-race"}, env: []string{"CGO_ENABLED=1"}}
)

func (v variant) row() string { return compilePrefix + v.name }

func (j *job) variant() variant {
	if j.race {
		return raceBuild
	}
	return plainBuild
}

// listedPackage is what `go list` prints.
type listedPackage struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Deps       []string
	// Stale means that the build cache lacks it.
	Stale bool
}

// mebibytes is the size of the package's source, which stands for the cost of compiling it.
func (p listedPackage) mebibytes() float64 {
	var size int64
	for _, name := range p.GoFiles {
		info, err := os.Stat(filepath.Join(p.Dir, name))
		if err == nil { // a test's generated main file is not in the directory
			size += info.Size()
		}
	}
	return float64(size) / (1 << 20)
}

// addCompilation adds to the needs of each job the link of its binary, and the packages that the build cache lacks.
// The race detector thereby costs minutes on a new machine, and seconds on one that has used it.
// All jobs must have the same variant and build tags.
func addCompilation(ctx context.Context, root string, jobs []*job) error {
	v := jobs[0].variant()
	packages, err := listPackages(ctx, root, v, jobs)
	if err != nil {
		return err
	}
	sizes := map[string]float64{}
	stale := map[string]bool{}
	for _, p := range packages {
		sizes[p.ImportPath] = p.mebibytes()
		stale[p.ImportPath] = p.Stale
	}
	for _, p := range packages {
		if !strings.HasSuffix(p.ImportPath, ".test") {
			continue
		}
		link := need{name: fmt.Sprint(v.row(), " ", p.ImportPath, tagsOf(jobs)), row: v.row()}
		var needs []need
		for _, dep := range p.Deps {
			link.units += linkShare * sizes[dep]
			if stale[dep] {
				needs = append(needs, need{name: v.row() + " " + dep, row: v.row(), units: sizes[dep]})
			}
		}
		for _, j := range jobs {
			if filepath.Join(root, j.dir) == p.Dir {
				j.needs = slices.Concat(j.needs, needs, []need{link})
			}
		}
	}
	return nil
}

func listPackages(ctx context.Context, root string, v variant, jobs []*job) ([]listedPackage, error) {
	args := []string{"list", "-test", "-deps", "-json=ImportPath,Dir,GoFiles,Deps,Stale", "-tags=" + strings.Join(tagsOf(jobs), ",")}
	cmd := exec.CommandContext(ctx, "go", append(args, v.flags...)...)
	for _, j := range jobs {
		cmd.Args = append(cmd.Args, "./"+j.dir)
	}
	cmd.Dir = root
	cmd.Env = slices.Concat(os.Environ(), v.env, []string{"PWD=" + root})
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the packages of the tests: %w", err)
	}
	var packages []listedPackage
	decoder := json.NewDecoder(bytes.NewReader(out))
	for decoder.More() {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}
