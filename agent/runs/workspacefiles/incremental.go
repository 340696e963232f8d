package workspacefiles

import (
	"path"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// defaultIncrementalPaths selects program text and Markdown, whose changes build tools follow. It leaves out the manifests
// and settings that are written in a programming language, and shell scripts, which usually drive a build.
var defaultIncrementalPaths = ci.Filter{
	"**/*.{c,h,cc,hh,cpp,hpp,cxx,hxx,cppm,ixx,inl,ipp,tpp,m,mm,cu,cuh,s,S,f,f90,F90}",
	"**/*.{go,rs,zig,swift,java,kt,scala,cs,fs,dart,hs,ml,mli,ex,exs,erl,clj,py,pyi,rb,php,lua}",
	"**/*.{js,mjs,cjs,jsx,ts,mts,cts,tsx,vue,svelte,astro,html,css,scss,sass,less}",
	"**/*.{md,mdx}",
	"!**/{build.rs,build.zig,Package.swift,Setup.hs,mix.exs,project.clj,setup.py,conanfile.py,extconf.rb}",
	"!**/{*.config,*.conf,.*,schema}.{js,mjs,cjs,ts,mts,cts}",
}

// incrementalPaths selects the paths of a workspace whose change keeps a step incremental.
type incrementalPaths struct {
	filter glob.Filter
	// repository is the prefix of the checkout's paths in the workspace.
	repository string
}

func (s *state) incrementalPaths() incrementalPaths {
	patterns := s.IncrementalPaths
	if len(patterns) == 0 {
		patterns = defaultIncrementalPaths
	}
	paths := incrementalPaths{filter: glob.NewFilter(glob.Paths, patterns)}
	repository := path.Clean(s.CheckoutPath)
	if repository != "." {
		paths.repository = repository + "/"
	}
	return paths
}

// has is false for a .gitignore, which decides which files return.
func (p incrementalPaths) has(name string) bool {
	return path.Base(name) != ignoreFile && p.filter.Match(strings.TrimPrefix(name, p.repository))
}
