import { useQuery } from "@connectrpc/connect-query";
import { Link } from "wouter";
import { SetupService } from "@proto/setup_pb";
import { live } from "@/api/client";
import { Callout, WithCode } from "@/components/Status";
import { paths, withQuery } from "@/lib/paths";

const shown = 5;

/** Reports the default branches that start no run, in one tenant or in all of the user's. */
export default function RepoProblems({ tenant = "" }: { tenant?: string }) {
  const problems = useQuery(SetupService.method.listRepoProblems, { tenant }, live).data?.problems ?? [];
  return (
    <>
      {problems.slice(0, shown).map(({ tenant, repo, repoName, branch, sha, file, message }) => (
        <Callout
          key={`${repo} ${file}`}
          tone="danger"
          role="status"
          title={file ? `${file} on ${branch} of ${repoName} starts no run` : `Slipway cannot read ${repoName}`}
        >
          <WithCode text={message} />
          <span>
            {file && `Push a fix for commit ${sha.slice(0, 8)}. `}
            <Link href={withQuery(paths.settings(tenant, "deliveries"), { repo })}>See the repository’s events</Link>
          </span>
        </Callout>
      ))}
      {problems.length > shown && <p className="muted">More workflows start no run. Each tenant lists them under Settings, Deliveries.</p>}
    </>
  );
}
