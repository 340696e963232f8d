import { CircleCheck } from "lucide-react";
import { useState } from "react";
import { Link, useLocation, useSearchParams } from "wouter";
import { SessionService } from "@proto/signin_pb";
import { act } from "@/api/action";
import { useSession } from "@/app/session";
import { Form, Input, type Values } from "@/components/Form";
import { Card, Page } from "@/components/Layout";
import { Empty } from "@/components/States";
import { Callout } from "@/components/Status";
import { actorName } from "@/lib/format";

/** Approves the code that `slipway login` shows. */
export default function DevicePage() {
  const [, navigate] = useLocation();
  const [query] = useSearchParams();
  const { actor } = useSession();
  const [approved, setApproved] = useState(false);
  const approve = (values: Values) => act(SessionService.method.approveLogin, { code: values("code") }).then(() => setApproved(true));
  return (
    <Page title="Sign in the command line" narrow>
      <Card padded>
        {approved ? (
          <Empty icon={CircleCheck} title="Approved">
            <p>
              Return to your terminal. You can revoke its token on your <Link href="/account">account page</Link>.
            </p>
          </Empty>
        ) : (
          <Form submit="Approve" onSubmit={approve} onCancel={() => navigate("/")}>
            <Input
              name="code"
              label="Code"
              className="login-code"
              required
              defaultValue={query.get("code") ?? ""}
              placeholder="XXXX-XXXX-XXXX-XXXX"
              hint="It must match the code in your terminal."
            />
            <Callout tone="warning" title="Approve only a login that you started yourself">
              The terminal that shows this code will act as {actorName(actor)} in all of your tenants. If somebody sent you this link or
              code, do not approve it.
            </Callout>
          </Form>
        )}
      </Card>
    </Page>
  );
}
