import { useState } from "react";
import { type CreateJoinTokenResponse, IdentityService } from "@proto/identity_pb";
import { act } from "@/api/action";
import { Snippet } from "@/components/Button";
import { Dialog } from "@/components/Dialog";
import { Form, Input, type Values } from "@/components/Form";

/** The line that `slipway agent token create` prints. It runs the script only if its hash is the one that this page received. */
function installLine(url: string, sha256: string, address: string, secret: string): string {
  return (
    `u='${url}'; s=$(get() { if command -v curl >/dev/null; then curl -fsSkg --connect-timeout 10 "$u"; else wget -qO- --no-check-certificate "$u"; fi; }; ` +
    `get 2>/dev/null || { unset http_proxy https_proxy HTTPS_PROXY all_proxy ALL_PROXY; get; }); ` +
    `case $(printf %s "$s" | sha256sum) in ${sha256}*) ;; ` +
    `*) s="echo 'refused: $u is unreachable, or not the script of this line; check the port, or create another token' >&2; exit 1";; esac; ` +
    `printf '%s\\n' token=${secret} "$s" | sh -s -- "\${u%%/install.sh}" '${address}'`
  );
}

/** Creates a join token for a pool, and shows what to run on the new hosts. */
export function JoinDialog({ pool, onClose }: { pool: string; onClose: () => void }) {
  const [token, setToken] = useState<CreateJoinTokenResponse>();
  const create = async (values: Values) =>
    setToken(await act(IdentityService.method.createJoinToken, { pool, uses: Number(values("hosts")) }));
  const address = token?.addresses[0] ?? "HOST:PORT";
  return (
    <Dialog
      title={`Add agents to ${pool}`}
      description={token ? "Copy a command now. The token will not be shown again." : "Creates a join token that is valid for one day."}
      onClose={onClose}
    >
      {token ? (
        <div className="stack">
          <strong>On a host that has slipway</strong>
          <Snippet text={`slipway agent join ${address} --token ${token.secret} && slipway agent run`} label="Copy the join command" />
          {token.install && (
            <details>
              <summary>Or, as root on a host without it</summary>
              <Snippet text={installLine(token.install.url, token.install.sha256, address, token.secret)} label="Copy the installer" />
            </details>
          )}
        </div>
      ) : (
        <Form submit="Create join token" onSubmit={create} onCancel={onClose}>
          <Input name="hosts" label="Number of hosts" type="number" min={1} defaultValue={1} required />
        </Form>
      )}
    </Dialog>
  );
}
