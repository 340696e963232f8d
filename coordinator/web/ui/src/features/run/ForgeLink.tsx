import { useQuery } from "@connectrpc/connect-query";
import { ExternalLink } from "lucide-react";
import { ForgeService, RepoService } from "@proto/repos_pb";
import type { Run } from "@proto/types_pb";
import { httpUrl } from "@/lib/paths";

/** Links to the pull request or commit of a run, if its repository is linked through a forge. */
export function ForgeLink({ run }: { run: Run }) {
  const repos = useQuery(RepoService.method.listRepos, { tenant: run.tenant }, { enabled: run.sha !== "", staleTime: Infinity });
  const repo = repos.data?.repos.find(({ url, forge }) => url === run.repo && forge !== "git");
  const forges = useQuery(ForgeService.method.listForges, {}, { enabled: repo !== undefined, staleTime: Infinity });
  const forge = forges.data?.forges.find(({ name }) => name === repo?.forge);
  if (!repo || !forge) return null;
  const page = run.pullRequest ? `${forge.kind === "github" ? "pull" : "pulls"}/${run.pullRequest}` : `commit/${run.sha}`;
  return (
    <a className="inline" href={httpUrl(`${forge.url.replace(/\/$/, "")}/${repo.name}/${page}`)}>
      <ExternalLink size={14} />
      {run.pullRequest ? "Pull request" : "Commit"} in {repo.name}
    </a>
  );
}
