import { Badge } from "@/components/Status";

/** Names the branch or tag that a release was built from. The server leaves it empty for the default branch. */
export function RefBadge({ name }: { name: string }) {
  if (!name) return null;
  return (
    <Badge tone="warning" title={`It was built from ${name}, not from the default branch`}>
      {name.replace(/^refs\/heads\//, "").replace(/^refs\/tags\//, "tag ")}
    </Badge>
  );
}
