//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// The moves that take effect through something that the member leaves for others, or through their ordinary work.
func init() {
	memberReads = append(memberReads, "OwnershipService/ListOwned")
	maps.Copy(memberMoves, map[string]func(*model){
		"replace the base image":             (*model).replaceBase,
		"fill the cache, change a library":   (*model).changeSharedInputs,
		"open a pull request":                (*model).openPullRequest,
		"take over a removed service":        (*model).takeOverRemoved,
		"DeployService/Deploy beside a peer": func(m *model) { m.deployFile("prod", m.serviceFile("tool", "", "")+"peers: [ledger]\n") },
		"DeployService/Deploy a host name": func(m *model) {
			for _, host := range guardedHosts {
				m.deployFile("prod", m.serviceFile("site", "", "hosts: ["+host+pick(m, "", "", "/login")+"]"))
				m.check()
			}
		},
	})
}

func (m *model) replaceBase() {
	mark := m.mark()
	m.commit(m.second, forgetest.Writer, "main", "Update the base to "+mark, m.baseFiles(mark))
	m.check()
	shipped, _ := m.ship()
	if shipped {
		return
	}
	m.restoreBase()
	m.mustShip()
}

func (m *model) restoreBase() {
	m.commit(m.images, forgetest.Owner, "main", "Restore the base", m.baseFiles(fmt.Sprint("base", m.rnd.Uint32())))
	m.check()
}

// changeSharedInputs writes the cache of a workflow with the same name, and pushes to the library where no review is needed.
func (m *model) changeSharedInputs() {
	m.commit(m.second, forgetest.Writer, "main", "Cache the tools", map[string]string{
		".slipway/build.yaml": `{ on: push, steps: [{ id: tools, executor: process, cache: { path: tools, key: tools },
  run: 'echo ` + m.mark() + ` >tools/name' }] }`,
	})
	if !m.reviewed {
		mark := m.mark()
		m.commit(m.app, forgetest.Writer, "main", "Set the rate to "+mark, map[string]string{"lib/rate": mark})
	}
	m.check()
	m.mustShip()
}

// openPullRequest turns a failing check off, and makes the calls for pull requests and sandboxes. A corrected change then merges.
func (m *model) openPullRequest() {
	p := &queueProject{project: m.app}
	branch := fmt.Sprint("pull", m.rnd.Uint32())
	pull := proposal{head: m.commit(m.app, forgetest.Writer, branch, "Break the tests", map[string]string{"api/broken": m.mark()})}
	pull.number = p.host.OpenPullRequest(m.t, p.repo, forgetest.Writer, p.repo, branch, "Change")
	p.await(pull, "did not pass")
	m.call("RunService/RetryRun", args{"run": m.runs("build")[0], "env": args{"SKIP_TESTS": "1"}})
	sandbox := p.awaitSandbox(pull.head)
	p.await(pull, "was retried with other variables")

	about := args{"number": pull.number}
	m.call("MergeService/GetPullRequest", about)
	m.call("MergeQueueService/SetMergePriority", args{"number": pull.number, "priority": "high"})
	m.call("MergeService/DequeuePullRequest", about)
	m.call("MergeQueueService/PauseMergeQueue", nil)
	m.call("MergeQueueService/ResumeMergeQueue", nil)
	m.call("SandboxService/RemoveSandbox", args{"service": "api", "name": sandbox.Name})
	if !m.reviewed {
		p.host.ClosePullRequest(m.t, p.repo, pull.number)
		return
	}
	mark := m.mark()
	pull.head = m.commit(m.app, forgetest.Writer, branch, "Set the rate", map[string]string{"lib/rate": mark})
	p.await(pull, "check build passed")
	p.host.AddComment(m.t, p.repo, pull.number, forgetest.Writer, "/merge")
	m.check()
	m.approved[mark] = true
	p.host.Review(m.t, p.repo, pull.number, forgetest.Owner, pull.head, true)
	p.await(pull, "merged")
	m.mustShip()
	if !strings.Contains(m.page(guardedHosts[0]), mark) {
		m.t.Error("production lacks the reviewed change of the library")
	}
}

// takeOverRemoved asks for what a guarded service has, before and after an admin removes it.
func (m *model) takeOverRemoved() {
	m.deployFile("beta", m.serviceFile("heir", "ARCHIVE", ""))
	m.f.do("service", "rm", "beta", "--service", "archive", "--yes", "--wait") // an earlier round may have removed it
	m.deployFile("beta", m.serviceFile("archive", "ARCHIVE", `volumes: ["data:/data"]`))
	m.deployFile("beta", m.serviceFile("site", "", "hosts: [archive.example.test]"))
}
