import { Code, ConnectError } from "@connectrpc/connect";
import { useQuery } from "@connectrpc/connect-query";
import { useHashLocation } from "wouter/use-hash-location";
import { type GetInvitationResponse, InvitationService } from "@proto/setup_pb";
import { SessionService } from "@proto/signin_pb";
import { act } from "@/api/action";
import { isNotFound } from "@/api/client";
import { Form, Input, type Values } from "@/components/Form";
import { Failure, Loaded, Loading } from "@/components/States";
import { Callout } from "@/components/Status";
import { actorName } from "@/lib/format";
import { useTitle } from "@/lib/hooks";
import { withQuery } from "@/lib/paths";
import "./account.css";

/** Keeps the code while the browser is at a provider, so that it never appears in a query string. */
const codeKey = "slipway.invitation";

/** The page of an invitation. Only a click uses the invitation up, so a link preview cannot. */
export default function InvitePage() {
  useTitle("Invitation");
  const code = useHashLocation()[0].slice(1) || (sessionStorage.getItem(codeKey) ?? "");
  // After its acceptance the invitation is not found, which the page must not show while it navigates.
  const invitation = useQuery(InvitationService.method.getInvitation, { code }, { staleTime: "static" });
  return (
    <main className="sign-in">
      <div className="card card-body">
        <img src="/favicon.svg" alt="" width={44} height={44} />
        {invitation.error && isNotFound(invitation.error) ? (
          <>
            <h1>This invitation is not valid</h1>
            <p className="muted">It has expired, was revoked or has already been used. Ask the sender for a new one.</p>
            <a className="button" href="/">
              Go to Slipway
            </a>
          </>
        ) : (
          <Loaded query={invitation}>{(data) => <Offer code={code} offer={data} />}</Loaded>
        )}
      </div>
    </main>
  );
}

function Offer({ code, offer: { invitation, guests } }: { code: string; offer: GetInvitationResponse }) {
  const session = useQuery(SessionService.method.getCurrentUser, {}, { staleTime: "static" });
  const providers = useQuery(SessionService.method.listSignInOptions, {});
  const signedOut = session.error && ConnectError.from(session.error).code === Code.Unauthenticated;
  const accept = async () => {
    await act(InvitationService.method.acceptInvitation, { code });
    sessionStorage.removeItem(codeKey);
    location.replace("/");
  };
  const join = async (values: Values) => {
    const { signInPath } = await act(InvitationService.method.joinAsGuest, { code, name: values("name") });
    location.replace(signInPath);
  };
  let action = session.error ? <Failure error={session.error} retry={session.refetch} /> : <Loading />;
  if (session.data) {
    action = <Form submit={`Accept as user ${actorName(session.data.actor)}`} onSubmit={accept} />;
  } else if (signedOut && guests) {
    action = (
      <Form submit="Accept invitation" onSubmit={join}>
        <Input name="name" label="Your user name" required maxLength={40} hint="Slipway puts an underscore before a guest’s name." />
        <Callout tone="neutral">You join as a guest, in this browser, for 30 days. A guest cannot approve deployments.</Callout>
      </Form>
    );
  } else if (signedOut) {
    action = (
      <Loaded query={providers}>
        {({ options }) =>
          options.map(({ name, displayName, loginUrl }) => (
            <a
              key={name}
              className="button primary"
              href={withQuery(loginUrl, { next: "/invite" })}
              onClick={() => sessionStorage.setItem(codeKey, code)}
            >
              Continue with {displayName || name}
            </a>
          ))
        }
      </Loaded>
    );
  }
  return (
    <>
      <h1>Join {invitation?.tenant}</h1>
      <p className="muted">
        {actorName(invitation?.createdBy ?? "")} has invited you to this tenant on Slipway, with the role {invitation?.role}.
      </p>
      {action}
    </>
  );
}
