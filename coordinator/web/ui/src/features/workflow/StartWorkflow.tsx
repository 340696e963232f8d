import { useQuery } from "@connectrpc/connect-query";
import { Play } from "lucide-react";
import { RunService } from "@proto/api_pb";
import { RepoService } from "@proto/repos_pb";
import type { Run } from "@proto/types_pb";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Loaded } from "@/components/States";
import { RepeatDialog } from "@/features/run/dialogs";
import { StartRunLink } from "@/features/run/StartRunLink";

/** Starts the workflow of some runs from its linked repository. Without one, only a stored run has the workflow. */
export function StartWorkflow({ tenant, runs, branch }: { tenant: string; runs: Run[]; branch: string }) {
  const [dialog, open, close] = useDialog();
  const repos = useQuery(RepoService.method.listRepos, { tenant }).data?.repos;
  const [latest] = runs;
  if (!repos) return null;
  if (!latest) return <StartRunLink tenant={tenant} />;
  for (const { repo: url, directory, workflowFile: file } of runs) {
    const link = repos.find((repo) => repo.url === url && repo.path === directory);
    if (link && file) return <StartRunLink tenant={tenant} preset={{ repo: link.id, file, ref: branch }} />;
  }
  return (
    <>
      <Button variant="primary" icon={Play} onClick={() => open(<Repeat id={latest.id} onClose={close} />)}>
        Start a run
      </Button>
      {dialog}
    </>
  );
}

/** The runs of a list lack their parameters. */
function Repeat({ id, onClose }: { id: string; onClose: () => void }) {
  const query = useQuery(RunService.method.getRun, { run: id });
  if (!query.data && !query.error) return null;
  return <Loaded query={query}>{({ run }) => run && <RepeatDialog run={run} onClose={onClose} />}</Loaded>;
}
