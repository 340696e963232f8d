import { useQuery } from "@connectrpc/connect-query";
import { Play } from "lucide-react";
import { RunService } from "@proto/api_pb";
import { live } from "@/api/client";
import { Snippet } from "@/components/Button";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { RunList } from "@/features/run/RunList";

/** Stands in for the user's own runs. A push counts as theirs only once their forge account is linked, and a polled one never does. */
export function RecentRuns() {
  const recent = useQuery(RunService.method.listRuns, { limit: 10, skipArchive: true }, live);
  return (
    <Card title="Recent runs">
      <Loaded query={recent}>
        {({ runs }) =>
          runs.length > 0 ? (
            <RunList runs={runs} showTenant note={() => null} />
          ) : (
            <Empty icon={Play} title="Your tenants have no runs yet">
              <p>Push to a linked repository, start a run on a tenant’s page, or run this in a work tree:</p>
              <Snippet text="slipway try" />
            </Empty>
          )
        }
      </Loaded>
    </Card>
  );
}
