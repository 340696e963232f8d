/** A shell script that prints lines. \e stands for the escape character. */
function prints(text: string): string {
  return `cat <<'END'\n${text.trim().replaceAll("\\e", "\x1b")}\nEND\n`;
}

const downloads = [
  "github.com/jackc/pgx/v5 v5.7.4",
  "github.com/google/go-cmp v0.7.0",
  "golang.org/x/text v0.25.0",
  "golang.org/x/sync v0.14.0",
];
const passing = [
  "cmd/api\t0.412s",
  "internal/auth\t1.093s",
  "internal/currency\t0.018s",
  "internal/invoice\t2.271s",
  "internal/ledger\t3.540s",
];

const testOutput = `
::group::Download modules
${downloads.map((module) => `go: downloading ${module}`).join("\n")}
::endgroup::
::group::Start PostgreSQL
waiting for server to start.... done
CREATE DATABASE
applied 42 migrations
::endgroup::
\\e[1;36m$ go test -race ./...\\e[0m
${passing.map((result) => `\\e[32mok\\e[0m  \texample.com/payments/${result}`).join("\n")}
`;

const testFailure = `
\\e[31m--- FAIL: TestRefund (0.21s)\\e[0m
\\e[31m    --- FAIL: TestRefund/partial_in_JPY (0.04s)\\e[0m
        refund_test.go:87: Refund() returned the wrong amount (-want +got):
              payments.Money{
            \\e[32m-   Units:    1250,\\e[0m
            \\e[31m+   Units:    12,\\e[0m
                Currency: "JPY",
              }
\\e[31mFAIL\\e[0m\texample.com/payments/internal/refund\t0.874s
\\e[32mok\\e[0m  \texample.com/payments/internal/webhook\t0.655s
`;

/** A workflow that imitates the output of a Go service's build. Its step "unit" fails unless the parameter "suite" is "smoke". */
export function serviceBuild(pause = 0): object {
  const step = (id: string, name: string, needs: string[], script: string, seconds = 1) => ({
    id,
    name,
    needs,
    run: `sleep ${seconds * pause}\n${script}`,
  });
  return {
    name: "build",
    description: "Build, test and package the payments API",
    params: {
      suite: { options: ["smoke", "full"], default: "full", description: "Which tests to run" },
      parallel: { type: "integer", min: 1, max: 16, default: 4, description: "Packages tested concurrently" },
      race: { type: "boolean", default: true, description: "Use the race detector" },
    },
    steps: [
      step("generate", "Generate code", [], "echo generated 14 files"),
      step("lint", "Lint", ["generate"], "echo 0 issues.", 3),
      step(
        "unit",
        "Unit tests",
        ["generate"],
        `${prints(testOutput)}[ "$PARAM_SUITE" = smoke ] && exit 0\n${prints(testFailure)}exit 1`,
        4,
      ),
      {
        ...step("compile", "Compile", ["generate"], "mkdir out; seq 200000 > out/api; echo '{}' > out/sbom.json", 2),
        artifacts: [{ paths: ["out/*"] }],
      },
      step("image", "Build image", ["compile"], "echo exported image", 3),
      step("migrations", "Check migrations", ["compile"], "echo 42 migrations are reversible"),
      step("integration", "Integration tests", ["unit", "image"], "echo 118 passed", 2),
      step("publish", "Publish image", ["lint", "integration", "migrations"], "echo published"),
    ],
    finally: [{ id: "notify", name: "Notify the team", run: "echo $RUN_STATE" }],
  };
}

export function commit(branch: string, sha = "9f3c2ab41d07e58c6b1a90f4d2e7c3b85a6f1d04") {
  const described = { commitSubject: "Round partial refunds to whole cents before the ledger entry is written", commitAuthor: "Ada" };
  return { repo: "https://git.example.com/acme/payments.git", sha, ref: `refs/heads/${branch}`, branch, ...described };
}
