import { useQuery } from "@connectrpc/connect-query";
import { Link, useSearchParams } from "wouter";
import { SetupService } from "@proto/setup_pb";
import { SessionService } from "@proto/signin_pb";
import { act } from "@/api/action";
import { errorText } from "@/api/client";
import { Checkbox, Form, Input, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Loading } from "@/components/States";
import { Callout } from "@/components/Status";
import { httpUrl } from "@/lib/paths";
import { useOnce } from "@/features/setup/useOnce";
import { PrivateCa } from "./Forges";

/** Keeps a private CA's certificates while the browser is at GitHub. */
const caKey = "slipway.github-ca";

/** The usual private addresses and names. This only selects a hint: the coordinator decides about the webhook. */
const privateHost = /^(localhost$|(127|10|192\.168|172\.(1[6-9]|2\d|3[01]))(\.\d+)+$|\[(::1]|f[cd]))|\.(localhost|local|internal)$/;

/** GitHub's App manifest flow. The browser carries a one-time code, and only the coordinator receives the private key. */
export function GitHubApp() {
  const [query] = useSearchParams();
  const code = query.get("code");
  return (
    <Card title="Create a GitHub App" lead="GitHub shows the App’s permissions, and lets you change its name." padded>
      {code ? <Finish code={code} state={query.get("state") ?? ""} /> : <Start />}
    </Card>
  );
}

async function start(values: Values) {
  const { actionUrl, manifest } = await act(SetupService.method.startGitHubApp, {
    name: values("name").trim(),
    url: values("url").trim(),
    organization: values("organization").trim(),
    mergeQueue: values("queue") !== "",
    actions: values("actions") !== "",
    runners: values("runners") !== "",
  });
  sessionStorage.setItem(caKey, values("ca"));
  const form = Object.assign(document.createElement("form"), { method: "post", action: actionUrl, hidden: true });
  form.append(Object.assign(document.createElement("input"), { name: "manifest", value: manifest }));
  document.body.append(form);
  form.submit();
}

function Start() {
  const publicUrl = useQuery(SessionService.method.listSignInOptions, {}).data?.publicUrl;
  const home = publicUrl ? new URL(publicUrl) : undefined;
  if (home && home.origin !== location.origin) {
    return (
      <Callout tone="warning" title="Continue at the cluster’s public address">
        <span>
          GitHub returns you to <a href={`${home.origin}/admin/github`}>{home.origin}</a>, so you must be signed in there.
        </span>
      </Callout>
    );
  }
  return (
    <Form submit="Continue on GitHub" onSubmit={start}>
      {privateHost.test(location.hostname) && (
        <Callout tone="warning">
          github.com cannot reach this address, so an App there gets no webhook, and its repositories are polled every 30 seconds.
        </Callout>
      )}
      <Input name="organization" label="Organization" placeholder="acme" hint="It owns the App. Leave it empty for your own account." />
      <div className="field-row">
        <Input name="url" label="GitHub URL" type="url" placeholder="https://github.com" />
        <Input name="name" label="Name in Slipway" placeholder="github" />
      </div>
      <Checkbox
        name="queue"
        label="Allow the merge queue"
        hint="The App can then also write to the repositories, to merge pull requests."
      />
      <Checkbox
        name="actions"
        label="Allow GitHub Actions jobs to write"
        hint="Jobs with the permissions for it can then push, publish releases, and create issues and statuses."
      />
      <Checkbox
        name="runners"
        label="Allow self-hosted runners"
        hint="The fleet can then run the jobs that GitHub queues. GitHub requires the permission Administration for a repository’s runners."
      />
      <PrivateCa />
    </Form>
  );
}

function Finish({ code, state }: { code: string; state: string }) {
  const { data, error } = useOnce(() =>
    act(SetupService.method.finishGitHubApp, { code, state, caCertificates: sessionStorage.getItem(caKey) ?? "" }),
  );
  if (error) {
    return (
      <Callout tone="danger" role="alert" title="The App was not connected">
        <span>{errorText(error)}</span>
        <Link href="/admin/forges">Back to the forges</Link>
      </Callout>
    );
  }
  if (!data) return <Loading />;
  return (
    <>
      <Callout tone="success" role="status" title={`Connected as ${data.forge?.account ?? ""}`}>
        Install the App on the repositories that Slipway should build.
      </Callout>
      <div className="form-actions">
        <Link className="button" href="/admin/forges">
          Later
        </Link>
        {httpUrl(data.installUrl) && (
          <a className="button primary" href={httpUrl(data.installUrl)}>
            Install the App
          </a>
        )}
      </div>
    </>
  );
}
