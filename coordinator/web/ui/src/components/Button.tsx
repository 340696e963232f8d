import { Check, Copy, LoaderCircle, type LucideIcon } from "lucide-react";
import { type ComponentProps, useState } from "react";
import { toast } from "./Toasts";

interface Props extends Omit<ComponentProps<"button">, "onClick"> {
  variant?: "primary" | "danger" | "quiet";
  icon?: LucideIcon;
  /** The accessible name and tooltip of a button without text. */
  label?: string;
  busy?: boolean;
  /** If it returns a promise, the button ignores clicks until that settles. */
  onClick?: (event: React.MouseEvent<HTMLButtonElement>) => unknown;
}

export function Button({ variant, icon, label, busy, onClick, children, ...rest }: Props) {
  const [pending, setPending] = useState(false);
  const waiting = pending || busy;
  const Icon = waiting ? LoaderCircle : icon;
  const click = (event: React.MouseEvent<HTMLButtonElement>) => {
    if (waiting) {
      event.preventDefault();
      return;
    }
    const result = onClick?.(event);
    if (result instanceof Promise) {
      setPending(true);
      void result.finally(() => setPending(false));
    }
  };
  return (
    <button
      type="button"
      className={`button ${variant ?? ""} ${children ? "" : "icon-only"}`}
      aria-label={label}
      title={label}
      aria-busy={waiting}
      onClick={click}
      {...rest}
    >
      {Icon && <Icon size={15} className={waiting ? "spin" : undefined} />}
      {children}
    </button>
  );
}

export function CopyButton({ text, label }: { text: string; label: string }) {
  const [copied, setCopied] = useState(false);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
      setTimeout(() => setCopied(false), 1500);
    } catch {
      toast("The browser denied access to the clipboard. Select the text and copy it.", "error");
    }
  };
  return <Button variant="quiet" icon={copied ? Check : Copy} label={copied ? "Copied" : label} onClick={() => void copy()} />;
}

/** A command or a token with a button that copies it. */
export function Snippet({ text, label = "Copy command" }: { text: string; label?: string }) {
  return (
    <div className="snippet">
      <code>{text}</code>
      <CopyButton text={text} label={label} />
    </div>
  );
}
