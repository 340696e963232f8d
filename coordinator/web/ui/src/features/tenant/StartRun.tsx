import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Lock } from "lucide-react";
import { useState } from "react";
import { useLocation, useSearchParams } from "wouter";
import { RunService, type SubmitRunResponse } from "@proto/api_pb";
import { type Repo, RepoService } from "@proto/repos_pb";
import type { Problem } from "@proto/types_pb";
import { type InspectWorkflowResponse, WorkflowService } from "@proto/views_pb";
import { act } from "@/api/action";
import { errorText } from "@/api/client";
import { useAccess, useOperatedTenants } from "@/app/session";
import { Form, Input, Options, Select, TextArea, type Values } from "@/components/Form";
import { Card, Tabs } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Callout } from "@/components/Status";
import { LabelsField } from "@/features/run/LabelsField";
import { NoCacheField } from "@/features/run/NoCacheField";
import { sentence } from "@/lib/format";
import { useDebounced } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { type Draft, RunInputs, runInputs, useDraft } from "./RunInputs";

export function StartRun({ tenant }: { tenant: string }) {
  const [query] = useSearchParams();
  const [, navigate] = useLocation();
  const tenants = useOperatedTenants();
  const repos = useQuery(RepoService.method.listRepos, { tenant });
  if (!useAccess(tenant).operate) {
    return (
      <Empty icon={Lock} title="Viewers cannot start runs">
        <p>Ask an admin of this tenant for the member role.</p>
      </Empty>
    );
  }
  const href = paths.tenant(tenant, "new");
  const pasted = query.get("source") === "file";
  return (
    <div className="start-run">
      <Card
        title="Start a run"
        actions={
          tenants.length > 1 && (
            <select aria-label="Tenant" value={tenant} onChange={(event) => navigate(paths.tenant(event.target.value, "new"))}>
              <Options options={tenants} />
            </select>
          )
        }
      >
        <Loaded query={repos}>
          {({ repos: linked }) => (
            <>
              {linked.length > 0 && (
                <Tabs
                  label="Workflow source"
                  tabs={[
                    { title: "From a repository", href, current: !pasted },
                    { title: "Paste a workflow", href: `${href}?source=file`, current: pasted },
                  ]}
                />
              )}
              <div className="card-body">
                {pasted || linked.length === 0 ? <FromFile tenant={tenant} /> : <FromRepo tenant={tenant} repos={linked} />}
              </div>
            </>
          )}
        </Loaded>
      </Card>
    </div>
  );
}

function useOpenRun() {
  const [, navigate] = useLocation();
  return ({ run }: SubmitRunResponse) => {
    if (run) navigate(paths.run(run.id));
  };
}

function FromRepo({ tenant, repos }: { tenant: string; repos: Repo[] }) {
  const openRun = useOpenRun();
  const [query] = useSearchParams();
  const [id, setId] = useState(query.get("repo") ?? "");
  const [typedRef, setRef] = useState(query.get("ref") ?? "");
  const [chosenFile, setFile] = useState(query.get("file") ?? "");
  const repo = repos.find((each) => each.id === id) ?? repos[0];
  const ref = useDebounced(typedRef.trim(), 400);
  const source = { tenant, repo: repo?.id, ref };
  const found = useQuery(WorkflowService.method.listRepoWorkflows, source, {
    placeholderData: keepPreviousData,
    refetchOnWindowFocus: false,
    retry: false,
  });
  const files = found.data?.workflows ?? [];
  // Another ref must not silently select another workflow.
  if (chosenFile === "" && files[0] && !found.isPlaceholderData) setFile(files[0].file);
  const workflow = files.find(({ file }) => file === chosenFile);
  const draft = useDraft(`${repo?.id ?? ""} ${chosenFile}`);
  const current = ref === typedRef.trim() && !found.isPlaceholderData && !found.error;
  const start = (values: Values) =>
    act(RepoService.method.runRepo, {
      ...source,
      workflow: workflow?.file,
      ...runInputs(workflow, values),
      linkedOnly: true,
    }).then(openRun);
  return (
    <Form submit="Start run" onSubmit={start} disabled={!workflow?.valid || !current}>
      <div className="field-row">
        <Select
          label="Repository"
          value={repo?.id}
          onChange={(event) => {
            setId(event.target.value);
            setFile("");
          }}
          options={repos.map((each) => [each.id, each.path ? `${each.name} (${each.path})` : each.name])}
        />
        <Input
          label="Branch, tag or commit"
          placeholder={repo?.defaultBranch}
          value={typedRef}
          onChange={(event) => setRef(event.target.value)}
        />
      </div>
      {found.error ? (
        <Callout tone="danger" role="alert">
          {errorText(found.error)}
        </Callout>
      ) : (
        <Loaded query={found}>
          {({ sha }) =>
            files.length > 0 ? (
              <>
                <Select
                  label="Workflow"
                  hint={workflow || !chosenFile ? `At commit ${sha.slice(0, 8)}` : `Commit ${sha.slice(0, 8)} does not have this file.`}
                  value={chosenFile}
                  onChange={(event) => setFile(event.target.value)}
                  options={[...new Set([...files.map(({ file }) => file), chosenFile])]}
                />
                {workflow && <Inspection workflow={workflow} draft={draft} />}
              </>
            ) : (
              <Callout tone="warning">
                This commit has no workflow in <code>.slipway</code>. Run <code>slipway init</code> in the repository and push the result.
              </Callout>
            )
          }
        </Loaded>
      )}
      <LabelsField />
      <NoCacheField />
    </Form>
  );
}

const example = `name: hello
params:
  greeting: { default: Hello, description: What to print }
steps:
  - id: greet
    image: alpine:3.22
    run: echo "$PARAM_GREETING from Slipway"
`;

function FromFile({ tenant }: { tenant: string }) {
  const openRun = useOpenRun();
  const [text, setText] = useState(example);
  const file = { workflowYaml: useDebounced(text, 300), file: "workflow.yaml" };
  const inspected = useQuery(WorkflowService.method.inspectWorkflow, file, {
    placeholderData: keepPreviousData,
    refetchOnWindowFocus: false,
  });
  const draft = useDraft(file.file);
  const current = file.workflowYaml === text && !inspected.isPlaceholderData;
  const start = (values: Values) =>
    act(RunService.method.submitRun, { ...file, tenant, ...runInputs(inspected.data, values) }).then(openRun);
  return (
    <Form submit="Start run" onSubmit={start} disabled={!current || !inspected.data?.valid}>
      <TextArea
        label="Workflow file"
        hint="The steps start with an empty workspace."
        rows={12}
        value={text}
        onChange={(event) => setText(event.target.value)}
      />
      <Loaded query={inspected}>{(workflow) => <Inspection workflow={workflow} draft={draft} />}</Loaded>
      <LabelsField />
      <NoCacheField />
    </Form>
  );
}

function Inspection({ workflow, draft }: { workflow: InspectWorkflowResponse; draft: Draft }) {
  return (
    <>
      {workflow.problems.map((problem, i) => (
        <ProblemNote key={i} problem={problem} included={problem.file !== workflow.file} />
      ))}
      <RunInputs workflow={workflow} draft={draft} />
    </>
  );
}

function ProblemNote({ problem, included }: { problem: Problem; included: boolean }) {
  const { file, line, column, severity, message, hint, excerpt } = problem;
  return (
    <Callout
      tone={severity === "error" ? "danger" : "warning"}
      title={line > 0 ? `${included ? `${file}, line` : "Line"} ${line}, column ${column}: ${message}` : sentence(message)}
    >
      {excerpt && <pre className="pre-wrap">{excerpt}</pre>}
      {sentence(hint)}
    </Callout>
  );
}
