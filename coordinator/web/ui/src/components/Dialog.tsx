import * as Radix from "@radix-ui/react-dialog";
import { X } from "lucide-react";
import { type ReactNode, useState } from "react";
import { Button, Snippet } from "./Button";
import { Form, type FormProps } from "./Form";

interface DialogProps {
  title: string;
  description: ReactNode;
  onClose: () => void;
  children?: ReactNode;
}

/** Focuses an element. If the dialog's action removes it, now or with the next update, the page's content gets the focus. */
function returnFocus(opener: HTMLElement) {
  const observer = new MutationObserver(check);
  function check() {
    if (opener !== document.body && document.activeElement === opener) return;
    observer.disconnect();
    if (document.activeElement === document.body) document.getElementById("content")?.focus({ preventScroll: true });
  }
  opener.focus();
  observer.observe(document.body, { childList: true, subtree: true });
  check();
}

/** A modal dialog that is open while it is rendered. */
export function Dialog({ title, description, onClose, children }: DialogProps) {
  const [opener] = useState(() => {
    // A menu item disappears with its menu, so focus returns to the menu's button.
    const trigger = document.activeElement?.closest("[role=menu]")?.getAttribute("aria-labelledby");
    return trigger ? document.getElementById(trigger) : document.activeElement;
  });
  const restoreFocus = (event: Event) => {
    event.preventDefault();
    if (opener instanceof HTMLElement) returnFocus(opener);
  };
  // A click beside the dialog must not discard what was typed.
  const [edited, setEdited] = useState(false);
  const keepInput = (event: Event) => {
    if (edited) event.preventDefault();
  };
  return (
    <Radix.Root open onOpenChange={onClose}>
      <Radix.Portal>
        {/* Radix.Overlay injects a style element, which the content security policy forbids. */}
        <div className="overlay">
          <Radix.Content className="dialog" onCloseAutoFocus={restoreFocus} onChange={() => setEdited(true)} onInteractOutside={keepInput}>
            <Radix.Title>{title}</Radix.Title>
            <Radix.Description className="muted">{description}</Radix.Description>
            {children}
            <div className="dialog-close">
              <Button variant="quiet" icon={X} label="Close" onClick={onClose} />
            </div>
          </Radix.Content>
        </div>
      </Radix.Portal>
    </Radix.Root>
  );
}

interface FormDialogProps extends DialogProps, Omit<FormProps, "onCancel"> {
  /** The CLI command that does the same. */
  command?: string;
}

/** A dialog with a form. It closes once onSubmit succeeds and shows the error otherwise. */
export function FormDialog({ title, description, onClose, command, children, onSubmit, ...form }: FormDialogProps) {
  return (
    <Dialog title={title} description={description} onClose={onClose}>
      <Form {...form} onCancel={onClose} onSubmit={(values) => onSubmit(values).then(onClose)}>
        {children}
      </Form>
      {command && <Snippet text={command} />}
    </Dialog>
  );
}

/** Returns the element to render, a function that opens a dialog, and one that closes it. */
export function useDialog(): [ReactNode, (dialog: ReactNode) => void, () => void] {
  const [dialog, setDialog] = useState<ReactNode>();
  return [dialog, setDialog, () => setDialog(undefined)];
}
