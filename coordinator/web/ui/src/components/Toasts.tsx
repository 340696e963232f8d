import { X } from "lucide-react";
import { useSyncExternalStore } from "react";
import { WithCode } from "./Status";

interface Toast {
  text: string;
  kind: "info" | "error";
}

let current: Toast | undefined;
const listeners = new Set<() => void>();

function show(next: Toast | undefined) {
  current = next;
  for (const notify of listeners) notify();
}

function subscribe(notify: () => void) {
  listeners.add(notify);
  return () => listeners.delete(notify);
}

/** Shows a message. An error stays until it is dismissed or replaced. */
export function toast(text: string, kind: Toast["kind"] = "info"): void {
  const shown = { text, kind };
  show(shown);
  if (kind === "error") return;
  setTimeout(() => {
    if (current === shown) show(undefined);
  }, 4000);
}

export function Toasts() {
  const shown = useSyncExternalStore(subscribe, () => current);
  return (
    <div className="toasts" aria-live="polite">
      {shown && (
        <div className={`toast ${shown.kind}`}>
          <WithCode text={shown.text} />
          <button type="button" className="button quiet icon-only" aria-label="Dismiss" onClick={() => show(undefined)}>
            <X size={15} />
          </button>
        </div>
      )}
    </div>
  );
}

/** Shows the warnings of a response, if it has any. */
export function warn({ warnings }: { warnings: string[] }): void {
  if (warnings.length > 0) toast(`Warning: ${warnings.join("; ")}`, "error");
}
