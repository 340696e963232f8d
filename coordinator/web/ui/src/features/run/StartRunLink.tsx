import { Play } from "lucide-react";
import { Link } from "wouter";
import { paths, withQuery } from "@/lib/paths";

/** Links to the form that starts a run. `preset` chooses its link, its workflow file and its ref. */
export function StartRunLink({ tenant, preset = {} }: { tenant: string; preset?: { repo?: string; file?: string; ref?: string } }) {
  return (
    <Link className="button primary" href={withQuery(paths.tenant(tenant, "new"), preset)}>
      <Play size={15} />
      Start a run
    </Link>
  );
}
