import { type ComponentProps, useId } from "react";
import { Button } from "@/components/Button";
import { WithCode } from "@/components/Status";
import { sentence } from "@/lib/format";
import "./promotions.css";

/** Shortens a refusal that stands beside its button: it needs neither the action's name nor a CLI command to look things up. */
export function refusalText(refusal: string): string {
  return sentence(refusal.replace(/^cannot [^:\n]+: /, "").replace(/; see `[^`]*`$/, ""));
}

/** A button for an action that the server may refuse. It is then disabled, and followed by the reason. */
export function GuardedButton({ refusal, variant, ...props }: { refusal: string } & ComponentProps<typeof Button>) {
  const id = useId();
  if (!refusal) return <Button variant={variant} {...props} />;
  return (
    <>
      <Button {...props} disabled aria-describedby={id} />
      <small id={id} className="refusal">
        <WithCode text={refusalText(refusal)} />
      </small>
    </>
  );
}
