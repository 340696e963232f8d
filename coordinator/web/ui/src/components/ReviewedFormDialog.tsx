import { type ComponentProps, useState } from "react";
import type { Dependent } from "@proto/removal_pb";
import { Snippet } from "./Button";
import { Dialog, type FormDialog } from "./Dialog";
import { Effects } from "./Effects";
import { Form, type Values } from "./Form";
import { Callout } from "./Status";

interface Props extends ComponentProps<typeof FormDialog> {
  /** Returns the effects of submitting the values, and changes nothing. */
  preview: (values: Values) => Promise<Dependent[]>;
}

/** A FormDialog whose effects depend on its input. If there are any, it lists them and needs a second submission. */
export function ReviewedFormDialog({ title, description, onClose, command, children, preview, onSubmit, submit, ...form }: Props) {
  const [shown, setShown] = useState<Dependent[]>();
  const review = async (values: Values) => {
    const effects = shown ? [] : await preview(values);
    if (effects.length > 0) {
      setShown(effects);
      return;
    }
    await onSubmit(values);
    onClose();
  };
  return (
    <Dialog title={title} description={description} onClose={onClose}>
      <div onChange={() => setShown(undefined)}>
        <Form {...form} submit={shown ? `${submit} with these effects` : submit} onCancel={onClose} onSubmit={review}>
          {children}
          {shown && (
            <>
              <Callout tone="warning" role="alert">
                Nothing has changed yet. Review the effects, and then confirm.
              </Callout>
              <Effects rows={shown} />
            </>
          )}
        </Form>
      </div>
      {command && <Snippet text={command} />}
    </Dialog>
  );
}
