import { Trash2 } from "lucide-react";
import { Button } from "./Button";
import { FormDialog, useDialog } from "./Dialog";
import { type Change, Preview } from "./Effects";

interface Props {
  verb: string;
  name: string;
  consequence: string;
  /** The request whose effects the dialog lists. */
  change?: Change;
  onConfirm: () => Promise<unknown>;
}

/** Removes the object of a table row after a confirmation. */
export function RemoveButton({ verb, name, consequence, change, onConfirm }: Props) {
  const [dialog, open, close] = useDialog();
  const confirm = () =>
    open(
      <FormDialog title={`${verb} ${name}?`} description={consequence} submit={verb} danger onSubmit={onConfirm} onClose={close}>
        {change && <Preview change={change} />}
      </FormDialog>,
    );
  return (
    <>
      <Button variant="quiet" icon={Trash2} label={`${verb} ${name}`} onClick={confirm} />
      {dialog}
    </>
  );
}
