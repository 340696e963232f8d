import { ExternalLink } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { shortId } from "@/lib/format";
import { httpUrl, paths } from "@/lib/paths";

/** Links to the trace of a commit. */
export function CommitLink({ sha }: { sha: string }) {
  if (!sha) return null;
  return (
    <Link href={paths.commit(sha)} title={`Trace ${sha}`} className="numeric">
      <code>{sha.slice(0, 8)}</code>
    </Link>
  );
}

export function RunLink({ run, children }: { run: string; children?: ReactNode }) {
  return run ? <Link href={paths.run(run)}>{children ?? <code>{shortId(run)}</code>}</Link> : null;
}

/** Links to another site. A URL that a browser cannot open, such as tcp://, stays text. */
export function OutsideLink({ url, children }: { url: string; children?: ReactNode }) {
  if (!httpUrl(url)) return url ? <code>{url}</code> : null;
  return (
    <a className="inline" href={url} rel="noreferrer">
      <span className="truncate">{children ?? url}</span>
      <ExternalLink size={13} />
    </a>
  );
}
