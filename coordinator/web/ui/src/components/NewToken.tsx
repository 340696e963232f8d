import { Snippet } from "./Button";
import { Select } from "./Form";
import { Callout } from "./Status";

/** Shows a secret that the server returns only once. */
export function NewToken({ title, secret }: { title: string; secret: string | undefined }) {
  if (!secret) return null;
  return (
    <Callout tone="success" role="status" title={title}>
      <span>Copy it now. It will not be shown again.</span>
      <Snippet text={secret} label="Copy" />
    </Callout>
  );
}

/** Chooses a token's lifetime. The value of "ttl" is in seconds. */
export function Lifetime() {
  const day = 86400;
  return (
    <Select
      name="ttl"
      label="Expires after"
      defaultValue={30 * day}
      options={[7, 30, 90, 365].map((days) => [String(days * day), `${days} days`])}
    />
  );
}
